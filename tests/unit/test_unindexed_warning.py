"""Registration warns if and only if the number of rows that are evaluated one by one grows with the population."""

import json
import warnings
from random import Random

import pytest
from benchmarks.costly_shapes import COSTLY_SHAPES
from benchmarks.everyday_shapes import EVERYDAY_SHAPES
from click.testing import CliRunner

from sardonyx import Broker
from sardonyx.cli import main
from sardonyx.subscriptions.cautions import UNINDEXED

DOCUMENT = "<r>" + "<s k='a' m='5' b='x'>text</s>" * 3 + "</r>"
SLOW = "substring-after(., 'w{n}') = @b"
FORMS = {
    f"//s[{SLOW}]": True,
    f"//s[@m > 3 and {SLOW}]": True,
    f"//s[@k = 'a'][{SLOW}]": True,
    f"//s[@k = 'a' and @m > 3 and {SLOW}]": True,
    f"//s[@k = 'a{{n}}' or {SLOW}]": True,
    "//s[not(matches(., 'w{n}|t'))]": True,
    f"//s[@k = 'a{{n}}' and {SLOW}]": False,
    f"//s[@k = 'a' and @m > 1{{n}} and {SLOW}]": False,
    f"//s[lower-case(@k) = 'a{{n}}' and {SLOW}]": False,
    "//s[@m > 3 and @m * {n} < 0]": False,
    "//s[@m != {n}]": False,
}


def is_reported(told):
    return any(UNINDEXED in str(each) or "no indexable condition" in str(each) for each in told)


def measure(queries, documents, language="xpath"):
    """Whether 1,200 filters are reported, and whether they cause much more work than the first 300."""
    work = []
    for count in (300, 1200):
        broker = Broker()
        report = broker.register_many((str(n), query, language) for n, query in enumerate(queries[:count]))
        broker.match_batch(documents, threads=1)
        work.append(broker.stats()["verified_rows"] / len(documents))
    return is_reported(report.warnings), work[1] > max(3 * work[0], 100)


@pytest.mark.parametrize(("form", "is_linear"), FORMS.items())
def test_the_warning_is_true(form, is_linear):
    assert measure([form.format(n=n) for n in range(1200)], [DOCUMENT]) == (is_linear, is_linear)


@pytest.mark.parametrize(
    "shape",
    [each for each in (*EVERYDAY_SHAPES, *COSTLY_SHAPES) if each.language.startswith("xpath")],
    ids=lambda shape: shape.name,
)
def test_the_warning_is_true_of_the_shapes_of_the_benchmark(shape):
    random = Random(1)
    queries, documents = [shape.query(random) for _ in range(1200)], [shape.document(random) for _ in range(3)]
    reported, grows = measure(queries, documents, shape.language)
    assert reported == grows


@pytest.mark.parametrize(
    ("form", "language", "is_linear"),
    [
        *((form, "xpath", is_linear) for form, is_linear in FORMS.items()),
        (f"for $s in //s[@m > 3 and {SLOW}] return $s", "xquery", True),
        (f"for $s in //s[@k = 'a{{n}}' and {SLOW}] return $s", "xquery", False),
    ],
)
def test_single_registrations_are_reported_from_the_hundredth(form, language, is_linear):
    broker, reported = Broker(), []
    for n in range(130):
        with warnings.catch_warnings(record=True) as told:
            warnings.simplefilter("always")
            broker.register(str(n), form.format(n=n), language=language)
        reported += [n] * is_reported(each.message for each in told)
    assert reported == (list(range(99, 130)) if is_linear else [])
    assert is_reported(broker.explain("0", DOCUMENT).hints) == is_linear


def test_removed_and_equal_queries_do_not_count():
    broker, form = Broker(), f"//s[{SLOW}]"
    assert broker.register_many((str(n), form.format(n=n % 90)) for n in range(900)).warnings == ()
    broker.unregister(str(n) for n in range(900) if n % 90 < 10)
    assert broker.register_many((f"new{n}", form.format(n=100 + n)) for n in range(19)).warnings == ()
    (warning,) = broker.register_many([("last", form.format(n=200))]).warnings
    assert f"100 {UNINDEXED}" in warning


def test_index_info_agrees(tmp_path):
    broker, path = Broker(), str(tmp_path / "index.sdx")
    forms = {"slow": f"//s[@m > 3 and {SLOW}]", "fast": "//s[@m != {n}]"}
    broker.register_many((f"{name}{n}", form.format(n=n)) for name, form in forms.items() for n in range(150))
    broker.save(path)
    (found,) = json.loads(CliRunner().invoke(main, ["index", "info", path, "--json"]).stdout)["unindexed"]
    assert found["subscription_id"].startswith("slow")
    assert f"150 {UNINDEXED}" in found["reason"]
    assert f"150 {UNINDEXED}" in CliRunner().invoke(main, ["index", "info", path]).output
