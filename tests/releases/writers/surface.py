"""Records the public surface of the installed release: `python surface.py FOLDER`.

`python.json` has names with their parameters. `facts.txt` has a line for each command, flag, route, JSON field,
error kind and extra; the test computes the same lines for today's code.
"""

import contextlib
import importlib
import inspect
import json
import sys
import tempfile
import tomllib
from pathlib import Path

import click
from click.testing import CliRunner

import sardonyx
from sardonyx.cli import main

# Packages, and the modules that a release's manual names.
MODULES = [
    "", ".config", ".errors", ".generations", ".profiles", ".relational", ".routing", ".routing.kafka", ".service",
    ".settings", ".spark", ".store", ".store.tables", ".workloads", ".joins.reference", ".relational.joins.reference",
    ".inputs.feeds", ".service.contracts",
]  # fmt: skip
SINGLE_NAMES = [
    ".explanation:PlanExplanation", ".model:notification_id", ".reports:RegisterReport", ".spark.session:SETTINGS",
    ".spark.sources:empty_documents", ".spark.versions:clean", ".subscriptions:read", ".workloads.dtd:element_graph",
    ".cli:main",
]  # fmt: skip
PROTOCOLS = {"__call__", "__contains__", "__enter__", "__exit__", "__getitem__", "__iter__", "__len__", "__bool__"}


def module_or_none(name):
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not error.name.startswith("sardonyx"):
            raise
        return None


def parameters(value):
    """Parameters as Python spells them, without annotations. A default that is no plain value is `...`."""
    if hasattr(value, "model_rebuild"):
        value.model_rebuild()  # settings get their signature at first use
    found = []
    for each in inspect.signature(value).parameters.values():
        if each.kind is each.KEYWORD_ONLY and not any(name.startswith("*") for name in found):
            found.append("*")
        stars = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        is_plain = type(each.default) in (bool, int, float, str, type(None))
        default = "" if each.default is each.empty else f"={each.default!r}" if is_plain else "=..."
        found.append(f"{stars}{each.name}{default}")
    return found


def _parameters_of(value):
    with contextlib.suppress(TypeError, ValueError):
        if getattr(value, "__module__", "").startswith("sardonyx"):
            return parameters(value)
    return None


def members(cls):
    """The public methods, properties and fields that Sardonyx defines for a class."""
    own = [base for base in cls.__mro__ if base.__module__.startswith("sardonyx")]
    names = {name for base in own for name in [*vars(base), *inspect.get_annotations(base)]}
    return {name for name in names if name in PROTOCOLS or not name.startswith(("_", "model_"))}


def python_names():
    """`module:name` and `module:Class.member`, each with its parameters, or None if it is not callable."""
    names = [f"sardonyx{name}" for name in SINGLE_NAMES]
    for suffix in MODULES:
        names += [f"sardonyx{suffix}:{name}" for name in getattr(module_or_none(f"sardonyx{suffix}"), "__all__", ())]
    found = {}
    for name in names:
        module, _, attribute = name.partition(":")
        value = getattr(module_or_none(module), attribute, None)
        if value is not None:
            found[name] = _parameters_of(value)
            for member in members(value) if inspect.isclass(value) else ():
                found[f"{name}.{member}"] = _parameters_of(getattr(value, member, None))
    return found


def commands(command=main, name="sardonyx"):
    """Commands, hidden ones too, with their flags, choices and positional arguments."""
    yield f"cli {name}"
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    for each in command.params:
        is_argument = each in arguments
        for spelling in [f"argument {arguments.index(each) + 1}"] if is_argument else each.opts + each.secondary_opts:
            fact = f"cli {name} {spelling}"
            yield fact if is_argument or each.is_flag else f"{fact} VALUE"
            yield from (f"{fact} {choice}" for choice in getattr(each.type, "choices", ()))
            if each.multiple or each.nargs < 0:
                yield f"{fact} repeats"
            if each.required:
                yield f"required {fact}"
    if isinstance(command, click.Group):
        context = click.Context(command)
        for inner in command.list_commands(context):
            yield from commands(command.get_command(context, inner), f"{name} {inner}")


def json_fields(value, path=""):
    """The paths of all keys in a JSON value."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield f"{path}.{key}"
            yield from json_fields(inner, f"{path}.{key}")
    elif isinstance(value, list):
        for inner in value:
            yield from json_fields(inner, f"{path}[]")


SUBSCRIPTIONS = [
    {"id": "filter", "query": "/order[@total > 100]/id"},
    {"id": "transformation", "language": "xquery", "query": "<r>{for $i in /order/id return $i}</r>"},
    {"id": "join", "language": "xscl", "query": "/order[id->a] JOIN{a = b, 1 d} /ship[order->b]"},
    {"id": "broken", "query": "/order["},
]
DOCUMENTS = {
    "order.xml": "<order total='250'><id>7</id></order>",
    "ship.xml": "<ship><order>7</order></ship>",
    "broken.xml": "<order>",
}


def command_outputs(id_flag):
    """The fields that commands print with `--json`. Works in the current folder."""
    Path("all.jsonl").write_text("".join(json.dumps(each) + "\n" for each in SUBSCRIPTIONS))
    Path("filters.txt").write_text("/order/id\n")
    for name, text in DOCUMENTS.items():
        Path(name).write_text(text)
    lines = {
        "match": "match -s all.jsonl order.xml ship.xml broken.xml",
        "match nodes": "match -s filters.txt --nodes order.xml",
        "index build": "index build -s all.jsonl -o all.sdx",
        "index info": "index info all.sdx",
        "explain filter": f"explain -s all.sdx {id_flag} filter order.xml",
        "explain transformation": f"explain -s all.sdx {id_flag} transformation order.xml",
        "explain join": f"explain -s all.sdx {id_flag} join order.xml ship.xml",
        "check": "check all.jsonl",
    }
    for name, line in lines.items():
        if line.split()[0] in main.commands:
            result = CliRunner().invoke(main, [*line.split(), "--json"], catch_exceptions=False)
            rest = result.stdout.strip()
            assert rest, (line, result.output)
            while rest:
                value, end = json.JSONDecoder().raw_decode(rest)
                rest = rest[end:].lstrip()
                yield from (f"json {name} {field}" for field in json_fields(value))


def _schema_fields(schema, components, path="", seen=()):
    """The paths of all properties in a JSON schema, each with whether it is required."""
    if "$ref" in schema and schema["$ref"] not in seen:
        target = components[schema["$ref"].rpartition("/")[2]]
        yield from _schema_fields(target, components, path, (*seen, schema["$ref"]))
    for inner in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())):
        yield from _schema_fields(inner, components, path, seen)
    if "items" in schema:
        yield from _schema_fields(schema["items"], components, f"{path}[]", seen)
    for name, inner in schema.get("properties", {}).items():
        yield f"{path}.{name}", name in schema.get("required", ())
        yield from _schema_fields(inner, components, f"{path}.{name}", seen)


def _operation_facts(route, operation, components):
    for each in operation.get("parameters", ()):
        yield f"{route} {each['in']} {each['name']}"
        if each.get("required") and each["in"] != "path":
            yield f"required {route} {each['in']} {each['name']}"
    bodies = {status: body for status, body in operation["responses"].items() if status.startswith("2")}
    for part, body in {"request": operation.get("requestBody", {}), **bodies}.items():
        for media_type, content in body.get("content", {}).items():
            yield f"{route} {part} {media_type}"
            for field, is_required in _schema_fields(content.get("schema", {}), components):
                yield f"{route} {part} {field}"
                if is_required and part == "request" and field.count(".") == 1:
                    yield f"required {route} {part} {field}"


def routes():
    """Routes with their parameters and JSON fields, and metric names. Works in the current folder."""
    service = module_or_none("sardonyx.service")
    if service is None:
        return
    from fastapi.testclient import TestClient

    app = service.create_app(service.Service())
    with TestClient(
        app, headers={"Authorization": f"Bearer {Path('sardonyx-data/key').read_text().strip()}"}
    ) as client:
        metrics = client.get("/metrics").text.splitlines()
    yield from (f"metric {line.split()[2]}" for line in metrics if line.startswith("# TYPE sardonyx"))
    yield from (
        f"http {method} {route.path_format}" for route in app.routes for method in getattr(route, "methods", ())
    )
    description = app.openapi()
    components = description["components"]["schemas"]
    yield from (f"json problem {field}" for field, _ in _schema_fields(components["ProblemDetails"], components))
    for path, operations in description["paths"].items():
        for method, operation in operations.items():
            yield from _operation_facts(f"http {method.upper()} {path}", operation, components)


def facts():
    """Everything but the Python names."""
    found = set(commands())
    found |= {f"error {kind}" for kind in sardonyx.errors.KINDS}
    project = tomllib.loads((Path(sardonyx.__file__).parents[2] / "pyproject.toml").read_text())["project"]
    found |= {f"extra {name}" for name in project["optional-dependencies"]}
    id_flag = "--subscription-id" if "cli sardonyx explain --subscription-id VALUE" in found else "--id"
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        return found | set(command_outputs(id_flag)) | set(routes())


if __name__ == "__main__":
    target = Path(sys.argv[1])
    target.mkdir(parents=True, exist_ok=True)
    entries = [f"{json.dumps(name)}: {json.dumps(value)}" for name, value in sorted(python_names().items())]
    (target / "python.json").write_text("{\n" + ",\n".join(entries) + "\n}\n")
    (target / "facts.txt").write_text("".join(f"{fact}\n" for fact in sorted(facts())))
