"""The messages of the three plugin protocols, read from the source."""

import re

from layouts import members
from release import differences

# For each protocol: its file, and the types in other files that its messages contain.
PROTOCOLS = {
    "identity": ("api/identity/src/exec/protocol.rs", "api/identity/src", "ProviderEntry"),
    "runtime": ("agent/runtime/src/plugin/protocol.rs", "raft/model/src", "PortBinding"),
    "scheduler": ("raft/plugin/src/protocol.rs", None, None),
}
TYPE = re.compile(
    r"^#\[derive\(([^)]*(?:Serialize|Deserialize)[^)]*)\)\]\n((?:#.*\n)*)"
    r"(?:pub\S* )?(?:struct|enum) (\w+)(?:<.*?>)? (\{[\s\S]*?^\})",
    re.M,
)
# These change the names or the nesting in JSON.
NAMING = re.compile(r'\b(?:rename_all|rename|tag|content) = ".*?"|\bflatten\b|\buntagged\b')


def of_source(source):
    protocols = {}
    for name, (file, folder, shared) in PROTOCOLS.items():
        text = (source / file).read_text().split("#[cfg(test)]")[0]
        protocols[name] = parse(text)
        if shared:
            texts = "".join(file.read_text() for file in (source / folder).rglob("*.rs"))
            protocols[name]["types"][shared] = parse(texts)["types"][shared]
    return protocols


def parse(text):
    """The types, and the version, verbs and other words that the code sends."""
    text = re.sub(r"\n *//.*", "", text)
    types = {}
    for derives, attributes, name, body in TYPE.findall(text):
        fields = dict(parse_member(member) for member in members(body))
        is_received = "Deserialize" in derives
        types[name] = {
            "naming": sorted(NAMING.findall(attributes)),
            "fields": {field: value["type"] for field, value in fields.items()},
            "optional": {
                f: True for f, value in fields.items() if value["optional"] and is_received
            },
            "required": [f for f, value in fields.items() if is_received and not value["optional"]],
        }
    words = re.findall(r'"(\w+)"', text)
    version = re.findall(r"VERSION: u32 = (\d+)", text)
    return {"types": types, "words": dict.fromkeys(words, True), "version": version}


def parse_member(member):
    attributes = "".join(re.findall(r"#\[.*?\]", member, re.S))
    declaration = re.sub(r"#\[.*?\]|\bpub(\(\w+\))? ", "", member, flags=re.S).strip()
    name, rest = re.match(r"(\w+)\s*(.*)", declaration, re.S).groups()
    # Borrowed and owned text are the same in JSON.
    kind = re.sub(r"\s", "", re.sub(r"&'\w+ str", "String", rest))
    is_variant = not kind.startswith(":")
    return name, {
        "type": " ".join([kind.lstrip(":"), *NAMING.findall(attributes)]),
        "optional": is_variant or "default" in attributes or kind.startswith(":Option<"),
    }


def breaks(old, new):
    """Yields what released plugins would miss, or could no longer answer."""
    for name, protocol in old.items():
        for type_name, released in protocol["types"].items():
            current = new[name]["types"].get(type_name, released)
            for field in set(current["required"]) - set(released["required"]):
                yield f"/{name}/types/{type_name}/{field}: now required"
    yield from (line for line in differences(old, new) if "/required" not in line)
