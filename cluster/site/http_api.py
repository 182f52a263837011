"""Describes the HTTP API, from the OpenAPI file that the web server serves."""

import json

import yaml

from cluster.site.markup import ROOT, folded, inline, paragraphs, table

SOURCE = ROOT / "Sources/Roles/WebServer/Page/openapi.yaml"
METHODS = ("get", "post", "put", "patch", "delete")
BOUNDS = {
    "minimum": "at least {}", "maximum": "at most {}", "maxItems": "at most {} items",
    "maxLength": "at most {} characters", "default": "default `{}`", "format": "{}",
    "pattern": "`{}`",
}


def reference():
    """Yields the blocks of the page."""
    api = yaml.safe_load(SOURCE.read_text())
    filters = api["x-shared"]["filters"]
    yield from paragraphs(api["info"]["description"].replace("**", ""))
    yield "## Filters"
    yield table(["parameter", "type", "meaning"], [_parameter(one) for one in filters])
    yield "## Routes"
    for path, item in api["paths"].items():
        for method, operation in item.items():
            if method in METHODS:
                yield f"### {method.upper()} {path}"
                parameters = item.get("parameters", []) + operation.get("parameters", [])
                yield from _request(operation, parameters, filters)
                yield from _answers(operation)
    yield "## Objects"
    for name, schema in api["components"]["schemas"].items():
        yield f"### {name}"
        yield from paragraphs(schema.get("description", ""))
        yield _field_table(schema)


def _request(operation, parameters, filters):
    yield inline(operation["summary"]) + "."
    yield from paragraphs(operation.get("description", ""))
    if operation.get("security") == []:
        yield "This route needs no token."
    if all(one in parameters for one in filters):
        yield "It takes all [filters](#filters)."
        parameters = [one for one in parameters if one not in filters]
    yield table(["parameter", "type", "meaning"], [_parameter(one) for one in parameters])
    bodies = operation.get("requestBody", {}).get("content", {})
    if bodies:
        yield "**Body:** " + " or ".join(f"`{media_type}`" for media_type in bodies)
    for content in bodies.values():
        yield _field_table(content["schema"])


def _answers(operation):
    """Leaves out the errors that all routes share."""
    for status, answer in operation["responses"].items():
        if "$ref" in answer:
            continue
        yield f"**Answer {status}:** {inline(answer['description'])}"
        for name, header in answer.get("headers", {}).items():
            yield folded(f"Header `{name}`", inline(header["description"]))
        for media_type, content in answer.get("content", {}).items():
            schema = content.get("schema", {})
            if "$ref" in schema:
                yield f"The body is a {_type(schema)}."
            elif fields := _field_table(schema):
                yield folded("Fields of the answer", fields)
            else:
                yield f"The body is `{media_type}`."


def _parameter(parameter):
    return _row(parameter["name"], parameter["schema"], parameter.get("required"),
                parameter.get("description", ""))


def _field_table(schema):
    return table(["field", "type", "meaning"], list(_fields(schema)))


def _fields(schema, prefix=""):
    """Yields a row for each field, also for the fields of nested objects."""
    for part in schema.get("allOf", []):
        yield from _fields(part, prefix)
    for name, field in schema.get("properties", {}).items():
        is_required = name in schema.get("required", [])
        yield _row(prefix + name, field, is_required, field.get("description", ""))
        yield from _fields(field, f"{prefix}{name}.")
        yield from _fields(field.get("items", {}), f"{prefix}{name}[].")


def _row(name, schema, is_required, description):
    # JSON spells true and false in small letters.
    bounds = [form.format(str(schema[key]).lower() if key == "default" else schema[key])
              for key, form in BOUNDS.items() if key in schema]
    facts = [_type(schema), *(["required"] if is_required else []), *bounds]
    return [f"`{name}`", ", ".join(facts), inline(description)]


def _type(schema):
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return f"[{name}](#{name.lower()})"
    if "enum" in schema:
        return " or ".join(f"`{value}`" for value in schema["enum"])
    if "const" in schema:
        return f"`{json.dumps(schema['const'])}`"
    if choices := schema.get("oneOf") or schema.get("anyOf"):
        return " or ".join(map(_type, choices))
    if "allOf" in schema:
        return " with ".join(map(_type, schema["allOf"]))
    kinds = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    return " or ".join(
        f"array of {_type(schema['items'])}" if kind == "array" and "items" in schema else kind
        for kind in kinds)
