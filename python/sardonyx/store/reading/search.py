"""Search among a million subscriptions while somebody types: an index of all sequences of three characters."""

from __future__ import annotations

import logging

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store import Store, tables
from sardonyx.store.db.catalog import Catalog, Component
from sardonyx.store.scope import EVERYTHING, Scope

__all__ = ["contains", "find", "has_index", "is_named", "prepare"]

_log = logging.getLogger("sardonyx")
_known = tables.subscription.c
_SHORTEST = 3
"""Characters of a text that the index finds; shorter ones are in most queries anyway."""

_SQLITE = """
CREATE VIEW subscription_text AS
    SELECT number, subscription_id || ' ' || query AS text FROM subscription;
CREATE VIRTUAL TABLE subscription_search USING
    fts5(text, content = 'subscription_text', content_rowid = 'number', tokenize = 'trigram');
CREATE TRIGGER subscription_search_insert AFTER INSERT ON subscription BEGIN
    INSERT INTO subscription_search (rowid, text) VALUES (new.number, new.subscription_id || ' ' || new.query);
END;
CREATE TRIGGER subscription_search_delete AFTER DELETE ON subscription BEGIN
    INSERT INTO subscription_search (subscription_search, rowid, text)
    VALUES ('delete', old.number, old.subscription_id || ' ' || old.query);
END;
CREATE TRIGGER subscription_search_update AFTER UPDATE OF subscription_id, query ON subscription BEGIN
    INSERT INTO subscription_search (subscription_search, rowid, text)
    VALUES ('delete', old.number, old.subscription_id || ' ' || old.query);
    INSERT INTO subscription_search (rowid, text) VALUES (new.number, new.subscription_id || ' ' || new.query);
END;
INSERT INTO subscription_search (subscription_search) VALUES ('rebuild')
"""

_SQLITE_NAMES = Component(
    tables={
        "subscription_search": ["text"],
        # FTS5 adds these.
        **{f"subscription_search_{part}": [] for part in ("config", "data", "docsize", "idx")},
    },
    relations=["subscription_text"],
    triggers=[f"subscription_search_{event}" for event in ("insert", "delete", "update")],
)

_POSTGRESQL = """
CREATE INDEX subscription_search ON subscription USING gin ((subscription_id || ' ' || query) {schema}.gin_trgm_ops)
"""
_MANY = 100_000
"""With more subscriptions than this, a missing index is worth a warning."""


def has_index(catalog: Catalog) -> bool:
    """Whether the search index exists. Raises `SettingsError` if an object of the user's has one of its names."""
    if catalog.dialect == "sqlite":
        names, attached = _SQLITE_NAMES, "subscription_search_insert"
    else:
        names, attached = Component({}, ["subscription_search"]), "subscription_search"
    is_attached = any(found.parent == "subscription" for found in catalog.find([attached]))
    if is_attached and (not names.tables or catalog.has(names)):
        return True
    catalog.require_unused(names)
    return False


def prepare(store: Store) -> None:
    """Make the search index of a store, if there is none.

    PostgreSQL searches without one unless it has `pg_trgm`. An extension is database-wide, so the user has to add it.
    """
    with store.writing() as connection:
        catalog = Catalog.of(connection, store.namespace)
        try:
            if has_index(catalog):
                return
        except SettingsError:
            if connection.dialect.name == "sqlite":
                raise
            _log.warning("searching subscriptions has no index: its name, subscription_search, is in use")
            return
        if connection.dialect.name == "sqlite":
            for statement in _statements(_SQLITE):
                connection.exec_driver_sql(statement)
            return
        found = catalog.execute("SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'pg_trgm'")
        if found:
            try:
                with connection.begin_nested():
                    catalog.execute(_POSTGRESQL.format(schema=found[0][0]))
            except sa.exc.ProgrammingError as error:
                _log.warning("searching among very many subscriptions will be slow: %s", error.orig)
        elif connection.scalar(sa.select(_known.number).offset(_MANY).limit(1)):
            _log.warning("searching subscriptions will be slow: run CREATE EXTENSION pg_trgm, and restart the service")


def _statements(script: str) -> list[str]:
    """The statements of a script, each of which starts in the first column."""
    found: list[str] = []
    for line in script.strip().splitlines():
        if line.startswith(("CREATE", "INSERT")):
            found.append(line)
        else:
            found[-1] += "\n" + line
    return [statement.rstrip(";") for statement in found]


def contains(text: str, scope: Scope) -> sa.ColumnElement[bool]:
    """Whether the id or query of a subscription contains a text, whatever its case."""
    name: sa.ColumnElement[str] = _known.subscription_id
    if scope.tenant is not None:
        name = sa.func.substr(name, len(scope.prefix) + 1, type_=sa.Text)
    return (name + sa.literal_column("' '") + _known.query).icontains(text, autoescape=True)


def is_named(text: str) -> sa.ColumnElement[bool]:
    """Whether the display name of a subscription contains a text, whatever its case."""
    return _known.display_name.is_not(None) & _known.display_name.icontains(text, autoescape=True)


def find(
    connection: sa.Connection,
    text: str,
    condition: sa.ColumnElement[bool] | None,
    after: int,
    limit: int,
    scope: Scope = EVERYTHING,
) -> list[int]:
    """The numbers of subscriptions whose id, display name or query contains a text, whatever its case, ascending.

    They also meet the `condition`, if there is one.
    A tenant's are scanned: through the index, the cost would depend on what other tenants have.
    """

    def scan(has_text: sa.ColumnElement[bool]) -> list[int]:
        asked = sa.select(_known.number).where(has_text, _known.number > after, scope.owns(_known.subscription_id))
        asked = asked if condition is None else asked.where(condition)
        return list(connection.scalars(asked.order_by(_known.number).limit(limit)))

    if scope.is_everything and connection.dialect.name == "sqlite" and len(text) >= _SHORTEST:
        # The index gives the numbers in their order, so a text that is everywhere is found as fast as a rare one.
        phrase_and_place = "subscription_search MATCH :phrase AND rowid > :after"
        found = sa.select(sa.column("rowid", sa.Integer)).select_from(sa.table("subscription_search"))
        found = found.where(sa.text(phrase_and_place)).order_by(sa.column("rowid")).limit(limit)
        if condition is not None:
            found = found.where(sa.exists().where(_known.number == sa.column("rowid"), condition))
        phrase = '"' + text.replace("\0", " ").replace('"', '""') + '"'
        numbers = list(connection.scalars(found, {"phrase": phrase, "after": after}))
    else:
        numbers = scan(contains(text, scope))
    return sorted({*numbers, *scan(is_named(text))})[:limit]
