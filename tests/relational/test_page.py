"""The examples of docs/guides/relational.md, and of the page that continues it, work as they are printed there."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import main
from sardonyx.store import Store
from tests.support import manual
from tests.support.databases import sql
from tests.support.drivers.sql_examples import follow_in_database


def test_examples(database: str, tmp_path: Path) -> None:
    """Every block runs in a database in use, in the order of the pages, and gives what they show."""
    page = manual.read("guides/relational.md") + manual.read("guides/relational-operations.md")
    page = page.replace(manual.section(page, "Match in SQL from Python"), "")  # it runs in tests/docs/test_pages.py
    assert follow_in_database(page, database, tmp_path) == (18, "o1 big-orders\no1 swiss-orders\no2 books\n")

    # The view that compares documents with another table.
    sql(
        database,
        "INSERT INTO credit VALUES ('C1', 1000), ('C2', 10000)",
        "INSERT INTO sardonyx.document (document_id, payload) VALUES "
        "('c1', '<order><customer>C1</customer><total>5000</total></order>'), "
        "('c2', '<order><customer>C2</customer><total>5000</total></order>')",
    )
    assert sql(database, "SELECT * FROM order_above_limit") == [("C1", "c1")]

    again = "('o1', 'eu', '<order><total>1001</total></order>')"
    sql(database, f"INSERT INTO sardonyx.document (document_id, stream, payload) VALUES {again}")
    for options, distinct in (([], 2), (["--notification-ids", "without_stream"], 1)):
        done = CliRunner().invoke(
            main, ["relational", "listen", database, "--schema", "sardonyx", "--timeout", "0", *options]
        )
        heard = [json.loads(line) for line in done.stdout.splitlines()]
        ids = [
            one["notification_id"]
            for one in heard
            if (one["document_id"], one["subscription_id"]) == ("o1", "big-orders")
        ]
        assert (len(ids), len(set(ids))) == (2, distinct)

    # The trigger on an xml column, whatever encoding a value declares and the client has.
    (tmp_path / "city.csv").write_text("id,query\ncity,/sale[city = 'Zürich']\n", encoding="utf-8")
    arguments = ["relational", "register", database, "--schema", "sardonyx", "-s", str(tmp_path / "city.csv")]
    assert CliRunner().invoke(main, arguments).exit_code == 0
    sale = "<sale><city>Zürich</city></sale>"
    values = f"""(1, '<?xml version="1.0" encoding="ISO-8859-1"?>{sale}'), (2, NULL), (3, '{sale}')"""
    sql(database, "SET client_encoding = 'WIN1252'", f"INSERT INTO purchase VALUES {values}")
    found = sql(database, "SELECT document_id FROM sardonyx.notification WHERE subscription_id = 'city' ORDER BY 1")
    assert found == [("1",), ("3",)]

    # The privileges of the page suffice for its functions.
    sql(
        database,
        "CREATE ROLE page_editor; GRANT USAGE ON SCHEMA sardonyx TO page_editor",
        "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA sardonyx TO page_editor",
        "GRANT USAGE ON ALL SEQUENCES IN SCHEMA sardonyx TO page_editor",
    )
    backtest = "SELECT count(*) > 0 FROM sardonyx.document AS d, sardonyx.notifications_of(d.number)"
    assert sql(database, "SET ROLE page_editor", "SELECT sardonyx.match_waiting()", backtest) == [(True,)]
    sql(
        database,
        "CREATE ROLE page_reader; GRANT USAGE ON SCHEMA sardonyx TO page_reader",
        "GRANT SELECT ON sardonyx.notification, sardonyx.document TO page_reader",
    )
    joined = "SELECT count(sardonyx.document_content(d.payload)) FROM sardonyx.notification AS n JOIN sardonyx.document"
    joined += " AS d ON d.number = n.document WHERE subscription_id = 'city'"
    assert sql(database, "SET ROLE page_reader", joined) == [(2,)]


def test_commands(tmp_path: Path) -> None:
    """Registering, explaining and removing, in a file of SQLite."""
    store = str(tmp_path / "rules.db")
    (tmp_path / "rules.txt").write_text("/order[total > 1000]\n//item[\n")
    (tmp_path / "order.xml").write_text("<order><total>2000</total></order>")

    def run(*arguments: str) -> tuple[int, str]:
        done = CliRunner().invoke(main, ["relational", *arguments])
        return done.exit_code, done.output

    code, output = run("register", store, "-s", str(tmp_path / "rules.txt"))
    assert (code, "1 subscription in the store" in output, "//item[" in output or "query_syntax" in output) == (
        3,
        True,
        True,
    )
    code, output = run("explain", store, str(tmp_path / "order.xml"))
    assert code == 0
    assert "\ndecided: 1 row\n" in output
    assert run("unregister", store, "1", "2") == (0, "warning: 2: there was no such subscription\n")
    with Store(store) as opened:
        assert len(opened) == 0
    code, output = run("install", store)
    assert (code, "SQLite" in output) == (2, True)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("match-waiting typo.db", "no such store: typo.db"),
        ("unregister typo.db 1", "no such store: typo.db"),
        ("register text.db -s rules.txt", "text.db: file is not a database"),
        ("register nowhere/rules.db -s rules.txt", "nowhere/rules.db: unable to open database file"),
        ("match-waiting postgresql://localhost:1/x", "postgresql://localhost:1/x: connection failed"),
        ("listen rules.db", "this store is in SQLite"),
        ("register rules.db -s rules.txt --delay nan", "nan is not a valid number of seconds"),
        ("register rules.db -s rules.txt --delay 1e300", "1e+300 is not a valid number of seconds"),
    ],
)
def test_mistakes(arguments: str, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each ends a command with a message, and leaves no new file behind."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "rules.txt").write_text("/a\n")
    (tmp_path / "text.db").write_text("This is a text, and long enough to be taken for a database. " * 20)
    Store("rules.db").close()
    before = set(tmp_path.iterdir())
    done = CliRunner().invoke(main, ["relational", *arguments.split()])
    assert (done.exit_code, message in done.output) == (2, True), done.output
    assert set(tmp_path.iterdir()) == before


@pytest.mark.parametrize("scheme", ["postgresql", "mysql"])
def test_errors_do_not_show_the_password(scheme: str, tmp_path: Path) -> None:
    done = CliRunner().invoke(main, ["relational", "install", f"{scheme}://ann:open-sesame@/shop?host={tmp_path}"])
    assert done.exit_code == 2
    assert f"{scheme}://***@/shop" in done.output
    assert "open-sesame" not in done.output


@pytest.mark.parametrize("command", ["register x.db -s s.txt", "install --print", "listen x.db"])
def test_a_missing_extra_is_named(command: str, tmp_path: Path) -> None:
    (tmp_path / "s.txt").write_text("/a\n")
    program = "import sys; sys.modules['sqlglot'] = None; from sardonyx.cli import main; main()"
    arguments = [sys.executable, "-c", program, "relational", *command.split()]
    done = subprocess.run(arguments, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 2
    assert "sardonyx[relational]" in done.stderr
