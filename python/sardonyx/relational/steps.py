"""The SQL of matching: one text for each step, written once and translated for each database.

SQL decides only that a path exists, has a value, or has a number within a range. Two alternatives are several times
slower: checking by SQL joins that conditions hold below the same element, and one generic table with a row for each
condition. Matching inside PostgreSQL has separate functions, because arrays and `xpath()` are faster there than
temporary tables.
"""

from __future__ import annotations

from functools import cache
from typing import NamedTuple

import sqlglot
from sqlglot import exp

from sardonyx.relational.tables import CONDITIONS, RANGES, TEMPORARY_TABLES

__all__ = ["DECIDED", "STEPS", "UNDECIDED", "Step", "translated"]


class Step(NamedTuple):
    """A statement of matching."""

    table: str
    """The temporary table that it fills."""
    select: str
    """What it fills it with, in DuckDB's dialect."""


_STREAM = "JOIN document_stream AS d ON d.document = v.document AND (c.stream = '' OR c.stream = d.stream)"

STEPS = (
    # What the documents satisfy of the conditions that there are. A value is looked up once, however many documents
    # have it: by its text, which few conditions share, and only then by its path. 0 is what every document satisfies.
    Step(
        "document_condition",
        f"""
        SELECT DISTINCT c.condition, v.document, c.signature
        FROM found_value AS t
        JOIN condition AS c ON c.value = t.value
        JOIN value_match AS m ON m.tag_path = t.tag_path AND m.path = c.path
        JOIN document_value AS v ON v.place = t.place
        {_STREAM}
        UNION ALL
        SELECT DISTINCT c.condition, v.document, c.signature
        FROM (SELECT tag_path FROM document_node GROUP BY tag_path) AS t
        JOIN node_match AS m ON m.tag_path = t.tag_path
        JOIN condition AS c ON c.value = '' AND c.path = m.path
        JOIN document_node AS v ON v.tag_path = t.tag_path
        {_STREAM}
        UNION ALL
        SELECT c.condition, v.document, c.signature
        FROM document_stream AS v
        JOIN condition AS c ON c.value = '' AND c.path = 0 AND (c.stream = '' OR c.stream = v.stream)
        UNION ALL
        SELECT 0, document, 0 FROM document_stream
        """,
    ),
    # A comparison holds if some node satisfies it, so the least and the greatest number on a path decide.
    Step(
        "document_slot",
        """
        SELECT v.document, m.path, min(v.number) AS least, max(v.number) AS greatest
        FROM document_number AS v
        JOIN number_match AS m ON m.tag_path = v.tag_path
        GROUP BY v.document, m.path
        UNION ALL
        SELECT document, 0, 0.0, 0.0 FROM document_stream
        """,
    ),
    Step(
        "document_range",
        "SELECT d.condition, d.document, "
        + ", ".join(f"s{n}.least AS least_{n}, s{n}.greatest AS greatest_{n}" for n in range(1, RANGES + 1))
        + " FROM document_condition AS d JOIN signature AS g ON g.signature = d.signature "
        + " ".join(
            f"JOIN document_slot AS s{n} ON s{n}.document = d.document AND s{n}.path = g.path_{n}"
            for n in range(1, RANGES + 1)
        )
        + " WHERE d.signature > 0",
    ),
)
"""The steps that fill temporary tables, in their order."""

_BOUNDED = (
    "FROM document_range AS r JOIN range_filter AS f ON f.verify = {verify} AND f.condition = r.condition"
    + "".join(f" AND f.least_{n} <= r.greatest_{n} AND f.most_{n} >= r.least_{n}" for n in range(1, RANGES + 1))
)


def _combined(verify: int, select: str, document: str) -> str:
    """The rows of `condition_filter` with one condition, and those with several; `d` has the conditions at hand."""
    found = f"{select} JOIN condition_filter AS f ON f.verify = {verify} AND f.condition_1 = d.condition"
    others = " AND ".join(
        f"EXISTS (SELECT 1 FROM document_condition AS x WHERE x.condition = f.condition_{n}{document})"
        for n in range(2, CONDITIONS + 1)
    )
    return f"{found} AND f.condition_2 = 0 UNION ALL {found} AND f.condition_2 > 0 WHERE {others}"


DECIDED = f"SELECT r.document, f.number {_BOUNDED.format(verify=0)} UNION ALL " + _combined(
    0, "SELECT d.document, f.number FROM document_condition AS d", " AND x.document = d.document"
)
"""The matches that conditions decide: pairs of document and subscription."""

UNDECIDED = f"SELECT f.number {_BOUNDED.format(verify=1)} UNION " + _combined(
    1, "SELECT f.number FROM (SELECT DISTINCT condition FROM document_condition) AS d", ""
)
"""The subscriptions that the core has to look at, some of them more than once.

Each of their conditions is satisfied by some document. Which one is left to the core, which is quicker with that.
"""


@cache
def translated(select: str, dialect: str) -> str:
    """A statement in the dialect of a database.

    What a statement joins is looked up in the order in which it is written, whatever a planner thinks of tables that
    were filled a moment ago. SQLite keeps the order of a `CROSS JOIN`, PostgreSQL that of subqueries with an `OFFSET`.

    >>> translated("SELECT a.x FROM a JOIN b ON a.x = b.x", "sqlite")
    'SELECT a.x FROM a CROSS JOIN b ON a.x = b.x'
    >>> translated("SELECT a.x FROM a JOIN b ON a.x = b.x", "postgres")
    'SELECT a.x FROM a CROSS JOIN LATERAL (SELECT * FROM b WHERE a.x = b.x OFFSET 0) AS b'
    """
    tree = sqlglot.parse_one(select, read="duckdb")
    if dialect == "sqlite":
        for join in tree.find_all(exp.Join):
            join.set("kind", "CROSS")
    if dialect == "postgres":
        for source in tree.find_all(exp.Table):
            if source.name in TEMPORARY_TABLES:
                source.set("db", exp.to_identifier("pg_temp"))
        for exists in tree.find_all(exp.Exists):
            exists.set("this", exists.this.offset(0))
        for join in list(tree.find_all(exp.Join)):
            table = join.this
            found = exp.select("*").from_(table.copy()).where(join.args["on"]).offset(0).subquery()
            lateral = exp.Lateral(this=found, alias=exp.TableAlias(this=exp.to_identifier(table.alias_or_name)))
            join.replace(exp.Join(this=lateral, kind="CROSS"))
    return tree.sql(dialect=dialect)
