"""The examples of the pages docs/guides/routing*.md do what these pages say."""

import doctest
import re
from pathlib import Path

import pytest

GUIDES = Path(__file__).parents[2] / "docs" / "guides"


@pytest.mark.parametrize(
    ("name", "count"), [("in-process", 2), ("projection", 1), ("restructuring", 2), ("aggregation", 1), ("capping", 2)]
)
def test_examples(name: str, count: int) -> None:
    page = GUIDES / f"routing-{name}.md"
    blocks = re.findall(r"```pycon\n(.*?)```", page.read_text(), re.DOTALL)
    assert len(blocks) == count
    test = doctest.DocTestParser().get_doctest("\n".join(blocks), {}, page.name, None, 0)
    output: list[str] = []
    doctest.DocTestRunner().run(test, out=output.append)
    assert "".join(output) == ""
