"""No query of the manual, the profiles or the examples gets a warning, unless it is there to show a mistake."""

import ast
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import yaml

from sardonyx import Broker, Subscription
from tests.support import manual

ROOT = manual.DOCS.parent
LANGUAGES = ("xpath", "xpath3", "xscl", "xquery")
MISTAKES = {
    "//a[0]",
    "//item[//price > 5]",
    "/r/x = false()",
    "/a/@k = true()",
    "//b[1] eq 1",
}
_QUERY = re.compile(r"\s*(\(*/|sx:|(for|let|some|every) \$|declare |SELECT |<\w.*\{|\w+//?\w.*->)", re.DOTALL)
_BINDING = re.compile(r"\w->\w")
"""XPath would read a join's `a->b` as `a- > b`."""


def strings(data: object) -> Iterator[str]:
    if isinstance(data, str):
        yield data
    elif isinstance(data, dict | list):
        for member in data.values() if isinstance(data, dict) else data:
            yield from strings(member)


def texts(kind: str, content: str) -> Iterator[str]:
    """Whatever may be a query in a file or a block of some kind."""
    if kind == "md":
        for language, block in manual.blocks(content):
            yield from texts(language, block)
        yield from (span.replace("\\|", "|") for span in re.findall(r"(?<!`)`([^`\n]+)`", content))
    elif kind in ("py", "python"):
        with suppress(SyntaxError):
            for node in ast.walk(ast.parse(content)):
                yield from strings(node.value if isinstance(node, ast.Constant) else None)
    elif kind in ("yaml", "json"):
        with suppress(yaml.YAMLError):
            yield from strings(list(yaml.safe_load_all(content)))
    else:
        yield content
        yield from (quoted[1:-1] for quoted in re.findall(r"""'[^'\n]+'|"[^"\n]+\"""", content))


@pytest.mark.allows_misleading
def test_no_correct_query_gets_a_warning() -> None:
    """With the setting, every refusal is a warning too, and does not look like a query of another language."""
    folders = (manual.DOCS, ROOT / "examples", ROOT / "python" / "sardonyx" / "profiles")
    files: list[Path] = [ROOT / "README.md", *(file for folder in folders for file in folder.rglob("*"))]
    found = (
        text.strip()
        for file in files
        if file.suffix in (".md", ".py", ".yaml", ".xq")
        for text in texts(file.suffix[1:], file.read_text(encoding="utf-8"))
    )
    left, warned, counts = sorted({text for text in found if _QUERY.match(text)}), {}, []
    for language in LANGUAGES:
        broker = Broker()
        broker.register_many(
            Subscription(str(n), text, language, ignore_namespaces=True)
            for n, text in enumerate(left)
            if language == "xscl" or not _BINDING.search(text)
        )
        for name in broker:
            alone = Subscription("q", left[int(name)], language, ignore_namespaces=True)
            warned.update((alone.query, warning) for warning in Broker().register_many([alone]).warnings)
        counts.append(len(broker))
        left = [text for number, text in enumerate(left) if str(number) not in broker]
    assert min(counts) >= 10
    assert [f"{query}: {warning}" for query, warning in warned.items() if query not in MISTAKES] == []
    assert warned.keys() == MISTAKES
