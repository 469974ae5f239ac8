"""Writes the pages of docs/ that are made from the code: cli.md, settings.md with its JSON schema, api*.md,
http-api.md, service-settings.md, the table of fields in subscriptions.md, and the plot of the benchmarks.

python docs/generate.py            write them
python docs/generate.py --check    show what is out of date, and fail if anything is
"""

import asyncio
import dataclasses
import difflib
import html
import json
import math
import re
import sys
import tempfile
from collections.abc import Iterator, Mapping
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any, get_args, get_origin

import api_contents
import click
from api_pages import PageWriter
from api_source import attributes

import sardonyx
from sardonyx.cli import main as command_line
from sardonyx.settings import BrokerSettings, JoinSettings, Limits, Settings, XPushSettings

HERE = Path(__file__).parent
NOTE = "<!-- Made by docs/generate.py; change the code, then run `make docs`. -->\n"
SETTINGS_HEADER = "| setting | default | meaning |\n|---|---|---|"


def commands(
    command: click.Command, name: str = "sardonyx", parent: click.Context | None = None
) -> Iterator[tuple[str, str]]:
    """Every command with the text of its help."""
    context = click.Context(command, parent=parent, info_name=name, terminal_width=100, **command.context_settings)
    yield context.command_path, command.get_help(context)
    for inner_name, inner in getattr(command, "commands", {}).items():
        yield from commands(inner, inner_name, context)


def cli_page() -> str:
    """docs/reference/cli.md."""
    parts = [f"# Command line\n\n{NOTE}\nEvery command takes `--help`.\n"]
    for name, text in commands(command_line):
        parts.append(f"## {name}\n\n```text\n{text.strip()}\n```\n")
    return "\n".join(parts)


def settings_page() -> str:
    """docs/reference/settings.md."""
    parts = [f"# Settings\n\n{NOTE}\n{SETTINGS}"]
    for cls in (Limits, JoinSettings, BrokerSettings):
        parts += class_section(cls)
    return "\n".join([*parts, *pipeline_settings(), *class_section(XPushSettings)])


def class_section(cls: type[Settings]) -> Iterator[str]:
    """The heading and the table of a class of settings of the broker."""
    yield f"## {cls.__name__}\n\n{(cls.__doc__ or '').splitlines()[0]}\n"
    yield "| setting | default | unit | meaning |\n|---|---|---|---|"
    yield from (f"| `{name}` | {default} | {unit} | {doc} |" for name, default, unit, doc in described(cls))
    yield ""


SETTINGS = """\
Most programs need only these settings. The service has [further settings](service-settings.md).

| to | set |
|---|---|
| accept larger documents, or JSON | [`limits.document_bytes`, `limits.json_documents`](#limits) |
| allow more work or output for one document | [`limits.cost_limit`, `limits.output_bytes`](#limits) |
| join by the documents' own times | [`joins.timestamps` and `joins.lateness`](#joinsettings) |
| give joins more memory | [`joins.state_bytes`](#joinsettings) |
| run a Spark job without code | [`source`, `subscriptions`, `sink` and `checkpoint`](#pipelines) |
| describe a site | [`site`, `links` and `clusters`](#sites) |

Settings are frozen objects, given once. There are several places for them:

| where | how |
|---|---|
| Python | `Broker(BrokerSettings(limits=Limits(depth=2000)))`, or with plain data `BrokerSettings(limits={"depth": 2000})`. `Broker` has the shortcuts `json=True` and `lateness="5 min"` |
| command line | `--limit depth=2000` |
| a pipeline's YAML | `limits: {depth: 2000}` |
| environment | `SARDONYX_LIMITS__DEPTH=2000`, for a `Broker` that is given no settings, and for the command line without the option |

Times are a `timedelta`, seconds, a number with `us`, `ms`, `s`, `min`, `h` or `d`
(`1.5 h`), or ISO 8601 (`PT90M`). A setting that is unknown or out of range is refused with `SettingsError`, which says
its name, its value and what is needed.

Names of environment variables are case-insensitive, so give case-sensitive keys as JSON:
`SARDONYX_JOINS__TIMESTAMPS='{"News": "/rss/channel/item/pubDate"}'`. The log warns of variables that are not settings.

[settings.schema.json](../settings.schema.json) is the JSON schema of all of them, for editors and other programs. In
Python `BrokerSettings.model_json_schema()` gives it.
"""  # noqa: E501  rows of a table


def described(cls: type[Settings]) -> Iterator[tuple[str, str, str, str]]:
    """Name, default, unit and description of every setting of one of these classes."""
    for name, item in cls.model_fields.items():
        value = item.get_default(call_default_factory=True)
        match value:
            case None:
                default, unit = "", ""
            case bool():
                default, unit = "on" if value else "off", "on or off"
            case int():
                default, unit = f"{value:,}{binary_size(name, value)}", ""
            case timedelta():
                default, unit = f"{value.total_seconds():,.0f} s", "time"
            case Settings():
                default, unit = f"`{type(value).__name__}()`", ""
            case _:
                default, unit = str(value), " or ".join(get_args(item.annotation))
        extra = item.json_schema_extra
        yield name, default, str(extra["unit"]) if isinstance(extra, dict) else unit, item.description or ""


def binary_size(name: str, value: object) -> str:
    """For a setting of bytes, a suffix such as " (64 MiB)"; empty if no binary unit divides the value."""
    if "bytes" in name and isinstance(value, int):
        for unit, size in (("GiB", 2**30), ("MiB", 2**20), ("KiB", 2**10)):
            if value and value % size == 0:
                return f" ({value // size} {unit})"
    return ""


def settings_schema() -> str:
    """docs/settings.schema.json."""
    return json.dumps(BrokerSettings.model_json_schema(), indent=2) + "\n"


def pipeline_settings() -> Iterator[str]:
    """The settings of pipelines and of sites."""
    from sardonyx.spark import PipelineSettings, SinkSettings, SourceSettings
    from sardonyx.spark.settings import FieldOptions

    yield "## Pipelines\n\nOf `sardonyx run --config FILE` and `sardonyx.spark.PipelineSettings`.\n"
    yield from tables(
        (PipelineSettings, ""), (SourceSettings, "source."), (SinkSettings, "sink."), (FieldOptions, "field_options.")
    )
    from sardonyx.routing.kafka import SiteSettings

    yield "## Sites\n\nOf the files for `sardonyx route`; [Several sites](../guides/routing.md) has an example.\n"
    yield from tables((SiteSettings, ""))


SERVICE_SETTINGS = """\
The keys of the YAML file for `sardonyx serve --config FILE`, and the fields of `sardonyx.service.ServiceSettings`.
Like every file of settings, fields or a profile, it is in UTF-8, or in UTF-16 with a byte order mark.
A repeated key is an error.
[Deploy the service](../guides/service-operations.md#deploy-the-service) has an example.
Most services need only these keys:

| to | set |
|---|---|
| keep the data elsewhere | [`data`, or `store` and `schema`](#top-level) |
| accept other machines | [`host`, `port` and `public_url`](#top-level) |
| reach feeds and webhooks on your own network | [`allowed_networks`](#top-level) |
| give a stream its format and retention | [`profile` and `keep_days`](#streamsname) |
| fetch documents | [`sources`](#streamsnamesources) |
| send to mail, chat, a topic or a queue | [`channels`](#channelsname) |
| change the limits of documents and joins | `broker`, which takes the [settings of matching](settings.md) |
"""


def service_settings_page() -> str:
    """docs/reference/service-settings.md."""
    from sardonyx.service import settings
    from sardonyx.service.contracts.settings import ConnectorSettings

    parts = [f"# Service settings\n\n{NOTE}\n{SERVICE_SETTINGS}"]
    sections: list[tuple[type[Settings], str]] = [(settings.ServiceSettings, "")]
    for cls, prefix in sections:
        parts.append(f"## `{prefix[:-1]}`\n" if prefix else "## Top level\n")
        parts += connector_tables(cls) if issubclass(cls, ConnectorSettings) else tables((cls, prefix))
        for name, item in cls.model_fields.items():
            step = {tuple: "[]", Mapping: ".NAME"}.get(get_origin(item.annotation), "")
            sections.extend(
                (inner, f"{prefix}{name}{step}.")
                for inner in settings_in(item.annotation)
                if inner is not BrokerSettings
            )
    parts.append("## Connections to message brokers\n\nThe same for channels and sources.\n")
    parts += [SETTINGS_HEADER, *connection_rows(), "", *profile_tables()]
    return "\n".join(parts)


def profile_tables() -> Iterator[str]:
    """The keys of `profile.yaml`, without the two that `Profile.load` takes from the folder."""
    from sardonyx.profiles import Profile

    yield "## Profiles\n\nThe keys of [`profile.yaml`](../guides/profiles.md#write-a-profile)."
    yield "The values under `document`, `feed` and `search` are XPaths. Those under `document` may be lists.\n"
    yield from (row for row in tables((Profile, "")) if not row.startswith(("| `name`", "| `folder`")))
    for name, item in Profile.model_fields.items():
        prefix = f"{name}[]." if get_origin(item.annotation) is tuple else f"{name}."
        yield from tables(*((inner, prefix) for inner in settings_in(item.annotation)))


def settings_in(annotation: Any) -> Iterator[type[Settings]]:
    """The classes of settings that a type annotation mentions."""
    if isinstance(annotation, type) and issubclass(annotation, Settings):
        yield annotation
    for inner in get_args(annotation):
        yield from settings_in(inner)


def connection_rows() -> list[str]:
    """The rows of the settings that all sources and channels of message brokers have."""
    from sardonyx.service.connectors.messaging.settings import _Connection

    return list(setting_rows(_Connection))


def connector_tables(base: Any) -> Iterator[str]:
    """The settings of the built-in connectors of sources or of channels; a shared setting is printed once."""
    from sardonyx.service.connectors.messaging.settings import _Connection
    from sardonyx.service.contracts import registry

    loaded = {name: registry.load(base.entry_point_group, name) for name in registry.names(base.entry_point_group)}
    connectors = {name: cls for name, cls in loaded.items() if cls.__module__.startswith("sardonyx.")}
    brokers = [name for name, cls in connectors.items() if issubclass(cls, _Connection)]
    users: dict[str, list[str]] = {}
    for name, cls in connectors.items():
        rows = list(setting_rows(cls))
        for key, item in cls.model_fields.items():
            rows += (row for inner in settings_in(item.annotation) for row in setting_rows(inner, f"{key}."))
        for row in rows:
            if name not in brokers or row not in connection_rows():
                users.setdefault(row, []).append(name)
    groups: dict[tuple[str, ...], list[str]] = {}
    for row, names in users.items():
        groups.setdefault(tuple(names), []).append(row)
    yield f"One key selects the connector: {alternatives(*connectors)}."
    yield f"With {alternatives(*brokers)}, the [settings of the connection](#connections-to-message-brokers) apply too."
    yield "Other packages can [add connectors](../guides/connectors.md).\n"
    order = list(connectors)
    for group in sorted(groups, key=lambda names: (order.index(names[0]), -len(names))):
        yield f"With {'any connector' if len(group) == len(connectors) else alternatives(*group)}:\n"
        yield from (SETTINGS_HEADER, *groups[group], "")


def alternatives(*names: str) -> str:
    """Names as code, such as "`a`, `b` or `c`"."""
    *others, last = (f"`{name}`" for name in names)
    return f"{', '.join(others)} or {last}" if others else last


HTTP_API = """\
Send an [API key](../guides/tenants.md#create-api-keys) with the route's scope as `Authorization: Bearer KEY`.
Every `GET` route also takes `HEAD`, and request bodies may have the `Content-Encoding` `gzip` or `deflate`. Errors are
[ProblemDetails](#problemdetails) (RFC 9457); see also the [limits](service.md#fixed-limits).
A query parameter that looks like a filter or field which the route does not have gets the status 422.
So does a parameter with several values. Other unknown parameters are ignored.
`GET /v1/openapi.json` returns this reference as OpenAPI, from which you can
[generate a client](../guides/service.md#generate-a-client).
The *operation* of a route is the name of its function in such a client.
In the OpenAPI document, the default of a field in a body is under `x-default`,
because generators would otherwise require the field or send its default.
"""


def http_api_page() -> str:
    """docs/reference/http-api.md."""
    from sardonyx.service import Service, ServiceSettings, create_app
    from sardonyx.service.tenants.keys import needed

    with tempfile.TemporaryDirectory() as folder:
        service = Service(ServiceSettings(data=Path(folder)))
        openapi = create_app(service).openapi()
        asyncio.run(service.close())
    sections: dict[str, list[str]] = {}
    for path, operations in openapi["paths"].items():
        for method, operation in operations.items():
            tag = operation["tags"][0]
            parts = sections.setdefault(tag, [f"## {tag.capitalize()}\n"])
            facts = [f"Operation: `{operation['operationId']}`", f"Scope: `{needed(method.upper(), path)}`"]
            if "requestBody" in operation:
                facts.append(f"Body: {content_of(operation['requestBody'])}")
            facts += [f"{code}: {response_of(each)}" for code, each in operation["responses"].items() if code < "400"]
            parts.append(f"### `{method.upper()} {path}`\n\n{operation['description']}\n\n{'. '.join(facts)}.\n")
            parts += parameter_table(operation)
    webhook = openapi["webhooks"]["message"]["post"]
    sections["webhooks"] = [
        f"## Webhooks\n\n{webhook['description']}\n\nBody: {content_of(webhook['requestBody'])}.\n",
        *parameter_table(webhook),
    ]
    parts = [
        f"# HTTP API\n\n{NOTE}\n{HTTP_API}",
        *(part for each in sections.values() for part in each),
        "## Schemas\n",
    ]
    for name, schema in sorted(openapi["components"]["schemas"].items()):
        parts += [f"### {name}\n", *field_table("field", schema["properties"], schema.get("required", []))]
    return "\n".join(parts)


def parameter_table(operation: dict[str, Any]) -> list[str]:
    """The lines of a table of the query parameters and headers of an OpenAPI operation."""
    given = [each for each in operation.get("parameters", ()) if each["in"] != "path"]
    named = {each["name"] + (":" if each["in"] == "header" else ""): each for each in given}
    fields = {name: each["schema"] for name, each in named.items()}
    return field_table("parameter or header", fields, [name for name, each in named.items() if each["required"]])


def response_of(response: dict[str, Any]) -> str:
    """What the service sends in an OpenAPI response, without the media type that is only there for generators."""
    content = response.get("content", {})
    return content_of({"content": {kind: content[kind] for kind in content if kind != "application/octet-stream"}})


def content_of(body: dict[str, Any]) -> str:
    """The schema or media types of an OpenAPI request or response."""
    content = body.get("content", {}).items()
    kinds = [type_of(each["schema"]) if kind == "application/json" else f"`{kind}`" for kind, each in content]
    return " or ".join(kinds) or "no body"


def type_of(schema: dict[str, Any]) -> str:
    """A JSON schema in a few words."""
    if name := schema.get("$ref", "").rpartition("/")[2]:
        return f"[{name}](#{name.lower()})"
    if options := [*map(type_of, schema.get("anyOf", ())), *(f"`{value}`" for value in schema.get("enum", ()))]:
        return " or ".join(options)
    if "items" in schema:
        return f"list of {type_of(schema['items'])}"
    kind = str(schema.get("format", schema.get("type", "any")))
    return f"{kind} up to {schema['maximum']:,.0f}" if "maximum" in schema else kind


def field_table(title: str, fields: dict[str, Any], required: list[str]) -> list[str]:
    """The lines of a table of JSON schemas by name; none if there are no fields."""
    rows = []
    for name, schema in fields.items():
        default = "required" if name in required else ""
        if (value := schema.get("default", schema.get("x-default"))) is not None:
            default = f"`{json.dumps(value)}`"
        meaning = schema.get("description", "") + (" It is never in a response." if schema.get("writeOnly") else "")
        rows.append(f"| `{name}` | {type_of(schema)} | {default} | {meaning} |")
    return [f"| {title} | type | default | meaning |\n|---|---|---|---|", *rows, ""] if rows else []


def tables(*classes: tuple[type[Settings], str]) -> Iterator[str]:
    """A table for each class of settings, whose names get a prefix."""
    for cls, prefix in classes:
        yield from (SETTINGS_HEADER, *setting_rows(cls, prefix), "")


def setting_rows(cls: type[Settings], prefix: str = "") -> Iterator[str]:
    """A table row for each setting of a class."""
    for name, item in cls.model_fields.items():
        value = None if item.is_required() else item.get_default(call_default_factory=True)
        default = "required" if item.is_required() else f"`{type(value).__name__}()`"
        if not item.is_required() and not isinstance(value, Settings):
            default = "" if value in (None, {}, ()) else f"{value}{binary_size(name, value)}"
        yield f"| `{prefix}{item.alias or name}` | {default} | {item.description} |"


def subscriptions_page() -> str:
    """docs/reference/subscriptions.md with its table of fields."""
    head, rest = (HERE / "reference/subscriptions.md").read_text(encoding="utf-8").split("-->\n", 1)
    fields = attributes(sardonyx.Subscription)
    rows = ["| field | meaning | when it is absent |", "|---|---|---|"]
    for item in dataclasses.fields(sardonyx.Subscription):
        absent = "refused" if item.default is dataclasses.MISSING else f"`{json.dumps(item.default)}`"
        meaning = " ".join(fields[item.name].description.split())
        rows.append(f"| `{item.name}` | {meaning} | {absent} |")
    return "\n".join([f"{head}-->", *rows, "<!-- end of fields" + rest.split("<!-- end of fields")[1]])


def api_page(page: api_contents.Page) -> str:
    """A page of the Python reference."""
    return PageWriter(page).text(NOTE)


def benchmark_plot() -> str:
    """docs/images/benchmarks.svg: the last column of docs/benchmarks.md as bars, on a logarithmic scale."""
    text = (HERE / "benchmarks.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| (\w[^|]*) \| ([^|]*) \|.*\| ([\d,]+) times \|$", text, re.MULTILINE)
    bars = []
    for place, (peer, work, times) in enumerate(rows):
        top, width = 20 + 34 * place, 75 * math.log10(int(times.replace(",", "")))
        bars.append(
            f'<text x="300" y="{top + 16}" text-anchor="end">{html.escape(f"{peer}: {work}")}</text>\n'
            f'<rect class="bar" x="312" y="{top}" width="{width:.0f}" height="22" rx="3"/>\n'
            f'<text x="{320 + width:.0f}" y="{top + 16}">{times} times</text>'
        )
    return PLOT.format(height=34 * len(rows) + 30, bars="\n".join(bars))


PLOT = """\
<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 {height}" width="720" height="{height}" role="img">
<title>How many times longer others take for the same work</title>
<style>
  text {{ font: 13px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #24292f }}
  .card {{ fill: #f6f8fa }} .bar {{ fill: #2f855a }}
  @media (prefers-color-scheme: dark) {{ text {{ fill: #e6edf3 }} .card {{ fill: #1c2128 }} .bar {{ fill: #57ab7a }} }}
</style>
<rect class="card" width="720" height="{height}" rx="10"/>
{bars}
</svg>
"""

PAGES = {
    "reference/cli.md": cli_page,
    "reference/settings.md": settings_page,
    "settings.schema.json": settings_schema,
    "reference/service-settings.md": service_settings_page,
    "reference/http-api.md": http_api_page,
    "reference/subscriptions.md": subscriptions_page,
    **{f"reference/{page.file}": partial(api_page, page) for page in api_contents.PAGES},
    "images/benchmarks.svg": benchmark_plot,
}


def differences() -> Iterator[str]:
    """The lines of a diff from the pages to what the code says."""
    for name, page in PAGES.items():
        written = (HERE / name).read_text(encoding="utf-8") if (HERE / name).exists() else ""
        yield from difflib.unified_diff(written.split("\n"), page().split("\n"), name, name, lineterm="")


def main() -> None:
    """Write the pages, or check them."""
    if "--check" in sys.argv[1:]:
        if lines := list(differences()):
            sys.exit("\n".join([*lines, "out of date; run `make docs`"]))
        return
    for name, page in PAGES.items():
        (HERE / name).write_text(page(), encoding="utf-8")


if __name__ == "__main__":
    main()
