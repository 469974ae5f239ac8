"""The files that docs/reference/subscriptions.md shows hold what the page says."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker
from sardonyx.cli import main

PAGE = (Path(__file__).parents[2] / "docs" / "reference" / "subscriptions.md").read_text()
BLOCK = re.compile(r"`([\w.]+)`:\n\n```(\w+)\n(.*?)```", re.DOTALL)
"""A file's name at the end of a line, and its content."""

ORDER = '<order total="250" xmlns:s="urn:shop"><s:item>pen</s:item><s:item>ink</s:item></order>'


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """All files of the page, in an empty folder."""
    monkeypatch.chdir(tmp_path)
    for name, language, content in BLOCK.findall(PAGE):
        if language == "python":
            exec(content, {})
        else:
            Path(name).write_text(content)


@pytest.mark.parametrize("suffix", ["yaml", "jsonl", "csv", "parquet"])
def test_four_formats_hold_the_same(suffix: str) -> None:
    broker = Broker.open(f"orders.{suffix}")
    assert broker.match(ORDER) == ["big", "names", "pens"]
    assert broker.transform(ORDER) == {"names": "<name>pen</name><name>ink</name>"}


def test_queries_alone() -> None:
    runner = CliRunner()
    Path("order.xml").write_text(ORDER)
    found = runner.invoke(main, ["match", "-s", "orders.txt", "-n", "s=urn:shop", "--json", "order.xml"])
    assert re.findall(r'"subscription_id": "(\w+)"', found.stdout) == ["1", "2"]
    assert Broker.open("names.xq").transform(ORDER) == {"names": "<name>pen</name><name>ink</name>"}
