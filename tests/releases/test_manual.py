"""The examples of the last release's manual run unchanged, except for `BREAKS`, each of which names its upgrade step.

The commands that the pages only list are in `test_manual_commands.py`.
"""

import ast
import re
from datetime import datetime, timedelta
from importlib import import_module
from pathlib import Path

import pyarrow as pa
import pytest
import yaml

import sardonyx
import sardonyx.store
from sardonyx.profiles import Profile
from sardonyx.routing.kafka import SiteSettings
from sardonyx.service import ServiceSettings
from tests.docs.examples import run
from tests.releases import manual as released
from tests.releases.writers.manual import examples_of
from tests.service.process import serving
from tests.support import manual
from tests.support.drivers.curl_examples import follow
from tests.support.drivers.spark_examples import run_on_spark
from tests.support.drivers.sql_examples import follow_in_database

EXCERPTS = [
    ("guides/connectors.md",),
    ("guides/delivery.md", "Receive notifications by webhook"),
    ("guides/public-alerts.md",),
    ("guides/routing.md", "Publish and subscribe at a site"),
    ("guides/service.md", "Generate a client"),
    ("guides/spark-production.md",),
]
"""Their Python belongs to a larger program, or to a client. `test_signatures` covers the names that it uses."""
IN_DATABASE = ("guides/relational.md", "Follow notifications")
REFERENCE = [page for page in released.PAGES if page.startswith("reference/api")]
ON_SPARK = [page for page in released.PAGES if "\nfrom pyspark.sql import" in released.read(page)]


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def whole_programs(page):
    text = released.read(page)
    for place in (*EXCERPTS, IN_DATABASE):
        if place[0] == page:
            text = text.replace(released.read(*place), "")
    return text


def pages_with(languages):
    return [page for page in released.PAGES if re.search(f"^```({languages})$", whole_programs(page), re.MULTILINE)]


@pytest.mark.parametrize("page", [page for page in pages_with("python|pycon|console") if page not in ON_SPARK])
def test_examples(page):
    text = whole_programs(page)
    names = {}
    if page in REFERENCE:  # docstrings count on the names of their modules
        for package in (
            sardonyx,
            sardonyx.errors,
            sardonyx.store,
            import_module(text.partition("\n")[0].removeprefix("# ")),
        ):
            names |= {name: getattr(package, name) for name in package.__all__}
        names |= {"datetime": datetime, "timedelta": timedelta, "pa": pa}
    assert run(text, names, is_of_release=True) > 0


def is_unchanged(page):
    """Whether today's manual has the same examples, so that its tests run them."""
    today = manual.DOCS.parent / page if page == "README.md" else manual.DOCS / page
    return today.exists() and examples_of(today.read_text(encoding="utf-8")) == released.read(page)


CHANGED_ON_SPARK = [page for page in ON_SPARK if not is_unchanged(page)]


@pytest.mark.spark
@pytest.mark.parametrize(
    "pages",
    [
        pytest.param(ON_SPARK, id="all", marks=pytest.mark.soak),
        *([pytest.param(CHANGED_ON_SPARK, id="changed")] if CHANGED_ON_SPARK else []),
    ],
)
def test_examples_on_spark(pages, tmp_path, tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    files = [folder / page.replace("/", "-") for page in pages]
    for page, file in zip(pages, files, strict=True):
        file.write_text(released.read(page), encoding="utf-8")
    run_on_spark(["--release", *map(str, files)], tmp_path)


def test_examples_in_a_database(database, tmp_path):
    text = released.read("guides/relational.md") + released.read("guides/relational-operations.md")
    text = text.replace(manual.section(text, "Match in SQL from Python"), "")  # `test_examples` runs it
    assert follow_in_database(text, database, tmp_path) == (18, "o1 big-orders\no1 swiss-orders\no2 books\n")


@pytest.mark.parametrize(
    ("sections", "outputs"),
    [
        ([("guides/service.md", "Publish documents", "Register and test subscriptions")], 1),
        ([("guides/delivery.md", "Read notifications"), ("guides/service-joins.md", "Try a join")], 0),
        (
            [("guides/tenants.md", "Create API keys", "Share the service among tenants")],
            1,
        ),
        ([("README.md", "As a service")], 0),
    ],
    ids=["publishing", "reading", "tenants", "README"],
)
def test_requests(sections, outputs, tmp_path):
    text = "".join(released.read(*place) for place in [("guides/service.md", "Ten minutes with curl"), *sections])
    with serving(tmp_path) as process:
        assert follow(text, process.url, tmp_path) == 3 + outputs


@pytest.mark.soak
def test_the_service_reports_a_missing_reply(tmp_path):
    with serving(tmp_path) as process:
        assert follow(released.read("guides/service-joins.md", "Report a missing reply"), process.url, tmp_path) == 1


SETTINGS = {
    f"{page}-{number}": text
    for page in released.PAGES
    for number, text in enumerate(manual.code(released.read(page), "yaml"))
    if re.search(r"^(streams|channels|kafka|broker|store|links|lookups|sink):", text, re.MULTILINE)
    if page != "guides/connectors.md"  # needs the example's package
}


@pytest.mark.parametrize("name", SETTINGS)
def test_settings_of_services_sites_and_pipelines(name, monkeypatch):
    for variable in re.findall(r"\$\{(\w+)\}", SETTINGS[name]):
        monkeypatch.setenv(variable, "json://127.0.0.1" if variable.endswith("_URL") else "secret")
    given = yaml.safe_load(SETTINGS[name])
    kind = SiteSettings if "links" in given else ServiceSettings
    if "sink" in given:
        kind = pytest.importorskip("sardonyx.spark").PipelineSettings
        released.write_inputs()
    assert len(kind(**given).model_fields_set) >= len(given)


def test_profile(tmp_path):
    text = released.read("guides/profiles.md", "Write a profile")
    Path("samples").mkdir()
    Path("profile.yaml").write_text(manual.code(text, "yaml")[0])
    assert Profile.load(tmp_path).facts(manual.code(text, "xml")[0].encode()).document_id == "7001"


def broken_calls(old, new):
    """Why a call that fits the `old` parameters fails with the `new` ones, or means something else."""

    def names(parameters):
        return [parameter.arg for parameter in parameters]

    def positional(arguments):
        return names(arguments.posonlyargs + arguments.args)

    def required(arguments):
        keywords = zip(names(arguments.kwonlyargs), arguments.kw_defaults, strict=True)
        leading = positional(arguments)[: -len(arguments.defaults) or None]
        return {*leading, *(name for name, default in keywords if default is None)}

    reasons = [f"{name} is required" for name in required(new) - required(old)]
    reasons += [f"{name} is gone" for name in names(old.kwonlyargs) if name not in names(new.args + new.kwonlyargs)]
    reasons += [f"the {kind} is gone" for kind in ("vararg", "kwarg") if getattr(old, kind) and not getattr(new, kind)]
    if positional(new)[: len(positional(old))] != positional(old):
        reasons.append(f"the positional parameters are {positional(new)}")
    return reasons


@pytest.mark.parametrize("page", REFERENCE)
def test_signatures(page):
    """Today's reference is made from the code."""
    today = dict(manual.signatures(manual.read(page)))
    for name, old in manual.signatures(released.read(page)):
        assert type(today.get(name)) is type(old), f"{name} is gone"
        if isinstance(old, ast.FunctionDef):
            assert broken_calls(old.args, today[name].args) == [], name


@pytest.mark.parametrize(
    ("new", "is_break"),
    [
        ("a, b=1, d=2, *, c=None, e=3", False),
        ("a=0, b=2, c=None", False),
        ("a, d=2, b=1, *, c=None", True),
        ("a, *, b=1, c=None", True),
        ("a, b, *, c=None", True),
        ("a, b=1, *, c=None, e", True),
        ("a, b=1, **options", True),
    ],
)
def test_only_additions_and_new_defaults_keep_a_signature(new, is_break):
    before, after = (ast.parse(f"def f({text}): ...").body[0].args for text in ("a, b=1, *, c=None", new))
    assert bool(broken_calls(before, after)) == is_break


def test_an_exception_needs_its_example_and_its_upgrade_step(monkeypatch):
    def readme_with(old, step):
        monkeypatch.setattr(released, "BREAKS", [released.Break("README.md", old, "broker.other(", step)])
        return released.read("README.md")

    assert "broker.other(" in readme_with("broker.match(", "Upgrade from")
    with pytest.raises(AssertionError, match="has no upgrade step"):
        readme_with("broker.match(", "an untold change")
    with pytest.raises(AssertionError, match="has no example"):
        readme_with("broker.unknown(", "Upgrade from")
