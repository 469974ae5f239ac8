"""Writes a store with matching tables in a schema of its own. With the Python of the release, in the repository's root:

    python -m tests.releases.writers.sql_schema FOLDER URL

URL names an empty database of a new PostgreSQL server, whose `pg_dump` is on the path.
"""

from __future__ import annotations

import json
import lzma
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import psycopg

from sardonyx import Document, Subscription, __version__
from sardonyx.relational import Matcher, install, listen
from sardonyx.store import Store
from tests.releases.writers.constants import INVALID_PATTERN
from tests.releases.writers.sql import ORDER, dump, register

SCHEMA = "Pub Sub"
BEYOND_XPATH_1 = [
    Subscription("words", "/memo[sx:contains-words(., 'CO₂')]"),
    Subscription("integer", "/memo[xs:integer(@n) = 9007199254740993]", "xpath3"),
    INVALID_PATTERN,
]
MEMO = "<memo n='9007199254740993'>CO₂ level</memo>"


def insert(name: str, payload: str = ORDER) -> str:
    """The statement that publishes a payload without apostrophes under an id."""
    return f"""INSERT INTO "{SCHEMA}".document (document_id, stream, payload) VALUES ('{name}', 'shop', '{payload}')"""


def main(target: Path, url: str) -> None:
    target.mkdir(parents=True, exist_ok=True)
    with Store(url, schema=SCHEMA) as store, tempfile.TemporaryDirectory() as folder:
        register(store)
        accepted = [each for each in BEYOND_XPATH_1 if each != INVALID_PATTERN or __version__ == "0.2.0"]
        assert not store.register_many(accepted).refused
        install(store)
        with psycopg.connect(url, autocommit=True) as connection:
            for statement in (insert("o1"), insert("bad", "<order>"), insert("o2")):
                connection.execute(statement.encode())
        with closing(Matcher(store, Path(folder, "copy.duckdb"), schema=SCHEMA)) as matcher:
            store.publish([Document("m1", MEMO, "shop")], matcher)
        heard = [[position, each.notification_id] for position, each in listen(store, timeout=1)]
        (target / "postgresql.sql.xz").write_bytes(lzma.compress(dump(url)))
        (target / "copy.duckdb.xz").write_bytes(lzma.compress(Path(folder, "copy.duckdb").read_bytes()))
    (target / "expected.json").write_text(json.dumps({"listen": heard}) + "\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
