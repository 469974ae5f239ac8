"""The Python reference has the names that the manual teaches, and its signatures can be read without the source."""

import ast
import builtins
import collections.abc
import re
import typing
from importlib import import_module

import pytest

from tests.support import manual

ROOT = manual.DOCS.parent
REFERENCE = {page.name: page.read_text(encoding="utf-8") for page in sorted(manual.DOCS.glob("reference/api*.md"))}
STANDARD_TYPES = {*vars(builtins), *vars(collections.abc), *vars(typing)}
STANDARD_TYPES |= {"AbstractContextManager", "Path", "datetime", "timedelta"}

each_page = pytest.mark.parametrize("text", REFERENCE.values(), ids=REFERENCE)


def package_of(text):
    return text.partition("\n")[0].removeprefix("# ")


def headings(text):
    return {heading.strip("`") for heading in re.findall(r"^##+ (.+)$", text, re.MULTILINE)}


def listed(text, section):
    """The names with which the items of a section's list begin."""
    items = manual.section(text, section) if section in headings(text) else ""
    return set(re.findall(r"^- (?:<span [^>]+></span>|\[)?`([\w.]+)`", items, re.MULTILINE))


def documented():
    """The full name of everything that has an entry."""
    names = {f"sardonyx.errors.{name}" for name in re.findall(r"\w+Error", manual.read("reference/api.md", "errors"))}
    for text in REFERENCE.values():
        names |= {name if name.startswith("sardonyx.") else f"{package_of(text)}.{name}" for name in headings(text)}
    return names


def imported(text):
    """The full name of everything that a page or a program imports from Sardonyx."""
    statements = re.findall(r"\bfrom (sardonyx(?:\.\w+)*) import (\([^)]*\)|[\w, ]+)", text)
    return {f"{module}.{name}" for module, names in statements for name in re.findall(r"(\w+)(?: as \w+)?", names)}


def test_imports_are_found_in_every_notation():
    text = ">>> from sardonyx import A, B as b\n    from sardonyx.x.y import (\n  c,\n  d,\n)\nfrom sardonyx_z import e"
    assert imported(text) == {"sardonyx.A", "sardonyx.B", "sardonyx.x.y.c", "sardonyx.x.y.d"}


def test_every_name_that_the_manual_imports_has_an_entry():
    files = [ROOT / "README.md", *manual.DOCS.rglob("*.md"), *ROOT.glob("examples/**/*.md")]
    files += ROOT.glob("examples/**/*.py")
    taught = {name: file.name for file in files for name in imported(file.read_text(encoding="utf-8"))}
    assert {"sardonyx.Broker", "sardonyx.inputs.feeds.read_feed", "sardonyx.service.contracts.Source"} <= set(taught)
    assert {name: taught[name] for name in taught.keys() - documented()} == {}


@pytest.mark.parametrize("page", ["api.md", "api-spark.md", "api-store.md", "api-relational.md", "api-routing.md"])
def test_every_exported_name_is_on_the_page_of_its_package(page):
    text = REFERENCE[page]
    assert set(import_module(package_of(text)).__all__) - headings(text) - listed(text, "Other names") == set()


def test_the_operators_of_a_broker_and_replays_are_described():
    assert {"broker[id]", "id in broker", "len(broker)", "iter(broker)"} <= headings(REFERENCE["api.md"])
    assert "`together=True`" in manual.read("reference/api.md", "Broker.publish_many")


@each_page
def test_every_function_has_a_return_type(text):
    signatures = dict(manual.signatures(text))
    assert signatures
    for name, definition in signatures.items():
        is_class = name[0].isupper() and "." not in name
        assert is_class or isinstance(definition, ast.AnnAssign) or definition.returns is not None, name


@each_page
def test_every_type_is_defined_on_its_page(text):
    definitions = [definition for _, definition in manual.signatures(text)]
    annotations = [
        annotation
        for definition in definitions
        for node in ast.walk(definition)
        for annotation in (getattr(node, "annotation", None), getattr(node, "returns", None))
        if annotation is not None
    ]
    annotations += map(ast.parse, re.findall(r"^- `\w+` (?:is |\()`(.+?)`", text, re.MULTILINE))
    used = {node.id for annotation in annotations for node in ast.walk(annotation) if isinstance(node, ast.Name)}
    defined = headings(text) | listed(text, "Types in the signatures") | listed(text, "Other names")
    assert used - defined - STANDARD_TYPES - {"os", "pyarrow", "pyspark", "sqlalchemy"} == set()


@pytest.mark.parametrize(
    ("page", "entry", "signature"),
    [
        ("api.md", "Broker.unregister", "ids: str | SupportsIndex | Iterable[str | SupportsIndex]"),
        ("api.md", "Broker.publish", ") -> PublishReport"),
        ("api.md", "Broker.refused", "Broker.refused: tuple[DeadLetter, ...]"),
        ("api-store.md", "Store.reading", "Store.reading() -> AbstractContextManager[sqlalchemy.Connection]"),
        ("api-connectors.md", "Source.close", "async Source.close() -> None"),
    ],
)
def test_a_signature_says_what_the_caller_sees(page, entry, signature):
    assert signature in manual.code(manual.read(f"reference/{page}", entry), "py")[0]


@each_page
def test_no_page_has_a_bare_path_or_names_a_release(text):
    assert re.findall(r"docs/[\w/-]+\.md", text) == []
    assert re.findall(r"[Rr]elease `?(?:\d+\.\d|[0-9a-f]{7}\b)|\b0\.\d+\.\d+\b", text) == []
