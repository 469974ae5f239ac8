"""Warnings of queries that may mislead or cannot be indexed, and the hint at `xpath3`."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, check
from sardonyx.cli import main
from sardonyx.errors import SubscriptionError
from sardonyx.store import Store

MISLEADING = "/a[b = true()]"


@pytest.mark.allows_misleading
def test_register_warns() -> None:
    with pytest.warns(UserWarning, match=r"subscription 's' is registered, but note: .*true\(\)") as told:
        Broker().register("s", MISLEADING)
    assert told[0].filename == __file__


def test_many_with_one_reason_are_one_warning(tmp_path: Path) -> None:
    file = tmp_path / "queries.txt"
    file.write_text("/a\n" + f"{MISLEADING}\n" * 1500)
    with Store() as store:
        for (warning,) in (Broker().register_many(file).warnings, store.register_many(file).warnings):
            assert warning.startswith(f"{file}:2: subscription '2' (and 1,499 more) is registered, but note: ")
    result = CliRunner().invoke(main, ["check", "--limit", "allow_misleading_queries=true", str(file)])
    assert result.exit_code == 0
    assert "(and 1,499 more)" in " ".join(result.stderr.split())


def test_many_reasons_are_counted() -> None:
    warnings = Broker().register_many((str(at), f"/a[b{at} = true()]") for at in range(300)).warnings
    assert 1 <= len(warnings) <= 21


@pytest.mark.parametrize(
    "query", ["/a[b eq 'c']", "/a[b = ('c', 'd')]", "/a[xs:decimal(b) > 1]", "/a[tokenize(b) = 'c']"]
)
def test_a_refusal_names_xpath3_if_the_query_is_valid_there(query: str) -> None:
    with pytest.raises(SubscriptionError, match="xpath3") as refused:
        check(query)
    assert refused.value.message.count("xpath3") == 1
    assert "xpath3" in Broker().register_many([("s", query)]).refused[0].message
    check(query, language="xpath3")


def test_other_refusals_do_not() -> None:
    with pytest.raises(SubscriptionError) as refused:
        check("/a[b =")
    assert "xpath3" not in refused.value.message
