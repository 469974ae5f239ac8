"""The examples of docs/guides/relational.md in release f61aa92 run unchanged."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import main
from sardonyx.store import Store
from tests.releases.pages import frozen


def test_examples(
    postgresql_store: Store, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    url = postgresql_store.engine.url.set(drivername="postgresql").render_as_string(hide_password=False)
    page = frozen("f61aa92", "relational.md").read_text().replace("postgresql://localhost/shop", url)
    files, shown, selected = ["rules.csv", "summaries.csv"], [], []
    for language, text, command in re.findall(r"(?ms)```(\w+)\n(.*?)```|^    sardonyx ([^\n]*)", page):
        if command:
            result = CliRunner().invoke(main, command.split())
            assert result.exit_code == 0, result.output
        elif text.startswith("id,query"):
            Path(files.pop(0)).write_text(text)
        elif language == "sql":
            with postgresql_store.writing() as connection:
                rows = connection.exec_driver_sql(text.replace("%", "%%"))
                selected = [" | ".join(map(str, row)) for row in rows] if rows.returns_rows else []
        elif language == "python":
            exec(text, {})
        else:
            shown = text.splitlines()
            assert selected == shown
    assert shown
    assert capsys.readouterr().out == "o1 big-orders\no1 swiss-orders\no2 books\n"
