"""Writes the GC content of each sequence of a sample, as numbers and as a figure."""

import os
from pathlib import Path

import helpers

fasta = Path(os.environ.get("fasta", "data/liver.fa"))  # noqa: SIM112
percents = helpers.gc_percents(fasta)
Path("results").mkdir(exist_ok=True)
Path("results/gc.txt").write_text("".join(f"{percent}\n" for percent in percents))
Path("results/gc.svg").write_text(helpers.bars(f"GC content of {fasta.stem}, in %", percents))
