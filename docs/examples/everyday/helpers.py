"""Reads and draws for analyse.py."""

from pathlib import Path


def gc_percents(fasta: Path) -> list[int]:
    records = fasta.read_text().split(">")[1:]
    sequences = ["".join(record.splitlines()[1:]) for record in records]
    return [round(100 * sum(base in "GC" for base in bases) / len(bases)) for bases in sequences]


def bars(title: str, percents: list[int]) -> str:
    parts = [f'<text x="10" y="20" font-size="16">{title}</text>']
    for at, percent in enumerate(percents):
        x, y = 10 + 24 * at, 210 - 2 * percent
        parts.append(f'<rect x="{x}" y="{y}" width="20" height="{2 * percent}" fill="teal"/>')
        parts.append(f'<text x="{x + 3}" y="{y - 4}" font-size="11">{percent}</text>')
    size = 'width="360" height="220" font-family="sans-serif"'
    return f'<svg xmlns="http://www.w3.org/2000/svg" {size}>{"".join(parts)}</svg>'
