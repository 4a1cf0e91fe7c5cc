"""Finds the changes of an OpenAPI document that break clients of an earlier one."""

# A request must not get one of these, and a response must not lose one.
CONSTRAINTS = "format pattern minimum maximum minLength maxLength minItems maxItems".split()
# Released clients accept unknown values of these enums.
OPEN_ENUMS = ("reason_code",)


def breaks(old, new, *, has_strict_clients=True):
    """`has_strict_clients`: its `goctl` must still work, which rejects unknown fields."""
    comparison = Comparison(old, new, has_strict_clients)
    for path, methods in old["paths"].items():
        for method, operation in methods.items():
            place = f"{method.upper()} {path}"
            if current := new["paths"].get(path, {}).get(method):
                yield from comparison.operation(operation, current, place)
            else:
                yield f"{place}: removed"
    # The types of the Python client have these names.
    for name in old["components"]["schemas"].keys() - new["components"]["schemas"].keys():
        yield f"schema {name}: removed"


class Comparison:
    def __init__(self, old, new, has_strict_clients):
        self.has_strict_clients = has_strict_clients
        self.old = old
        self.new = new

    def operation(self, old, new, place):
        for key in ("operationId", "security"):
            if old.get(key) != new.get(key):
                yield f"{place}: {key} changed"
        yield from self.schema(request(old), request(new), place, is_request=True)
        for status, response in old["responses"].items():
            if status in new["responses"]:
                before = content(resolve(self.old, response))
                after = content(resolve(self.new, new["responses"][status]))
                yield from self.schema(before, after, f"{place} {status}", is_request=False)
            else:
                yield f"{place} {status}: removed"

    def schema(self, old, new, place, is_request):
        old = resolve(self.old, old)
        new = resolve(self.new, new)
        if "oneOf" in old or "oneOf" in new:
            for variant in old.get("oneOf", [old]):
                candidates = new.get("oneOf", [new])
                found = [list(self.schema(variant, to, place, is_request)) for to in candidates]
                yield from min(found, key=len)
            if not is_request and "oneOf" not in old:
                yield f"{place}: type changed"
            return
        yield from value_breaks(old, new, place, is_request)
        children = parts(new)
        for name, child in parts(old).items():
            if name in children:
                yield from self.schema(child, children[name], f"{place} {name}", is_request)
            else:
                yield f"{place} {name}: removed"
        if self.has_strict_clients and not is_request and old.get("additionalProperties") is False:
            for name in children.keys() - parts(old).keys():
                if not is_write_only(children[name]):
                    yield f"{place} {name}: released clients reject an unknown field here"


def is_write_only(schema):
    """The generator marks the items of a list, and the variants of an optional object."""
    inner = [*schema.get("oneOf", []), *([schema["items"]] if "items" in schema else [])]
    return schema.get("writeOnly") or any(map(is_write_only, inner))


def value_breaks(old, new, place, is_request):
    sent, accepted = (old, new) if is_request else (new, old)
    if "type" in accepted and not types(sent) <= types(accepted):
        yield f"{place}: type changed"
    for name in set(accepted.get("required", [])) - set(sent.get("required", [])):
        yield f"{place} {name}: " + ("now required" if is_request else "now optional")
    for key in CONSTRAINTS:
        if key in accepted and not is_within(key, sent.get(key), accepted[key]):
            yield f"{place}: {key} changed"
    if "enum" in new and ("enum" in old or is_request):
        for value in set(old.get("enum", ["any"])) - set(new["enum"]):
            yield f"{place}: value {value} removed"
    if "enum" in old and not is_request and not place.endswith(OPEN_ENUMS):
        for value in set(new.get("enum", ["any"])) - set(old["enum"]):
            yield f"{place}: released clients reject the value {value}"
    was_open = old.get("additionalProperties") is not False
    if is_request and was_open and new.get("additionalProperties") is False:
        yield f"{place}: now rejects unknown fields"


def is_within(key, bound, limit):
    if bound is None or key in ("format", "pattern"):
        return bound == limit
    return bound >= limit if key.startswith("min") else bound <= limit


def types(schema):
    names = schema.get("type", "any")
    return {names} if isinstance(names, str) else set(names)


def parts(schema):
    found = {f"({key})": schema.get(key) for key in ("items", "additionalProperties")}
    found |= {f"(part {at})": part for at, part in enumerate(schema.get("allOf", []))}
    found |= schema.get("properties", {})
    return {name: part for name, part in found.items() if isinstance(part, dict)}


def request(operation):
    """The parameters and the body of an operation, as the schema of one object."""
    inputs = {f"{each['in']} {each['name']}": each for each in operation.get("parameters", [])}
    if body := operation.get("requestBody"):
        inputs["body"] = {**body, "schema": content(body)}
    return {
        "properties": {name: each.get("schema", {}) for name, each in inputs.items()},
        "required": [name for name, each in inputs.items() if each.get("required")],
    }


def content(message):
    """The media types and the headers of a message, as the schema of one object."""
    members = message.get("content", {}) | message.get("headers", {})
    return {"properties": {name: each.get("schema", {}) for name, each in members.items()}}


def resolve(document, node):
    if "$ref" not in node:
        return node
    _, _, kind, name = node["$ref"].split("/")
    return resolve(document, document["components"][kind][name])
