"""The fields and variants of stored and sent types, read from the source.

Golden samples show only the types and variants that they contain. This finds an addition without
a mark, or with the mark of a released version, in any type.
"""

import re

PACKAGES = "raft/primitives raft/model raft/transport raft agent/core agent/shim".split()
FOLDERS = [f"{package}/src" for package in PACKAGES]
# Stored as JSON, among types that are not stored.
JSON_TYPES = {
    "agent/runtime/src": ("SandboxInfo ", "ContainerInfo ", "Cgroup ", "AttemptMeta "),
    "agent/src": ("NodeRecord ",),
    "agent/worker/src": ("StorageLabel ",),
}
TYPE = re.compile(
    r"^#\[derive\([^)]*\bSerialize\b[^)]*\)\]\n(?:#.*\n)*"
    r"(?:pub\S* )?(struct|enum) (\w+)(?:<.*?>)? ?(\([^;]*?\)(?=;)|\(.*\)(?=;)|\{[\s\S]*?^\})",
    re.M,
)


def of_source(source, version):
    """The sorted layouts that the types have at a version."""
    found = []
    for folder, names in (dict.fromkeys(FOLDERS, "") | JSON_TYPES).items():
        for file in (source / folder).rglob("*.rs"):
            text = re.sub(r"^tables! (\{.*?^\})", as_enum, file.read_text(), flags=re.M | re.S)
            found += [layout for layout in parse(text, version) if layout.startswith(names)]
    return sorted(found)


def as_enum(tables):
    return "#[derive(Serialize)]\nenum RecordKey " + re.sub(r" = b'.*;", ",", tables[1])


def parse(text, version):
    """Yields `Name (a:u8)` for a struct, and `Name A() B(u8)` for an enum."""
    for kind, name, body in TYPE.findall(re.sub(r"\n *//.*", "", text)):
        if kind == "struct":
            yield f"{name} {field_list(body, version)}"
            continue
        variants = members(body)
        while variants and is_newer(variants[-1], "VariantSince", version):
            variants.pop()
        words = [name]
        for variant in variants:
            label, fields = re.match(r"(?:#\[.*?\]\s*)*(\w+)\s*([({].*)?", variant, re.S).groups("")
            words.append(f"{label}{field_list(fields, version)}")
        yield " ".join(words)


def field_list(body, version):
    stored = [field for field in members(body) if "serde(skip)" not in field]
    present = [field for field in stored if not is_newer(field, r"\b(?:Optional)?Since", version)]
    # Attributes, visibility and module paths do not change the bytes.
    return re.sub(r"#\[.*?\]|\bpub(\(\w+\))? |\w+::|\s", "", f"({','.join(present)})", flags=re.S)


def is_newer(member, mark, version):
    return any(int(since) > version for since in re.findall(mark + r"::<(\d+)>", member))


def members(body):
    """Splits the text between two brackets at its own commas."""
    found = [""]
    depth = 0
    for character in body[1:-1]:
        depth += (character in "([{<") - (character in ")]}>")
        if character == "," and depth == 0:
            found.append("")
        else:
            found[-1] += character
    return [member.strip() for member in found if member.strip()]
