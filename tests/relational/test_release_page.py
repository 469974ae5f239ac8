"""The examples of in-database matching in the pages of releases run unchanged."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import main
from tests.releases.pages import frozen
from tests.support.databases import empty_database, sql

PAGES = {
    "f61aa92": [""],
    "65502f1": ["", "-inserting", "-listening", "-joining", "-subscriptions", "-delays", "-sharing"],
    "be2618e": ["", "-operations"],
}


@pytest.mark.parametrize("release", PAGES)
def test_examples(
    release: str,
    server: str,
    database: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    url = database if release != "f61aa92" else empty_database(server)  # that release has no schema of its own
    page = "".join(frozen(release, f"relational{name}.md").read_text() for name in PAGES[release])
    page = page.replace("postgresql://localhost/shop", url)
    files, shown, selected = ["rules.csv", "summaries.csv"], [], []
    for language, text, command in re.findall(r"(?ms)```(\w+)\n(.*?)```|^    sardonyx ([^\n]*)", page):
        if command:
            result = CliRunner().invoke(main, command.split())
            assert result.exit_code == 0, result.output
        elif text.startswith("id,query"):
            Path(files.pop(0)).write_text(text)
        elif language == "sql":
            rows = sql(url, *re.split(r";\n+(?=CREATE|INSERT|SELECT)", text))
            selected = [" | ".join(map(str, row)) for row in rows]
        elif language == "python":
            exec(text, {})
        else:
            shown = text.splitlines()
            assert selected == shown
    assert shown
    of_matcher = "[['big-orders']]\n" if release == "be2618e" else ""  # earlier releases have a page for `Matcher`
    assert capsys.readouterr().out == "o1 big-orders\no1 swiss-orders\no2 books\n" + of_matcher
