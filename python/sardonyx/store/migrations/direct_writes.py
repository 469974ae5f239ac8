"""Triggers that record a direct write to `subscription` as a change of the store.

Whatever follows a store finds changes by their version. The triggers do for a statement in SQL what registration does
for itself: they raise the store's version, stamp the rows with it, and fill `unregistered` and `former_subscription`.
Before that they write the queued notifications, which belong to the endpoints that subscriptions had until now.
"""

from collections.abc import Callable
from functools import partial

from alembic import op

from sardonyx.store.stopped_matches import removal_statements

_FIELDS = ("subscription_id", "query", "language", "namespaces", "ignore_namespaces", "stream", "notify_empty")
_WATCHED = (*_FIELDS, "number", "delay_seconds", "endpoint", "area", "expect_every_seconds")
_KEPT = (*_FIELDS, "delay_seconds", "version", "endpoint", "area", "size_bytes")
_VERSION = "(SELECT version FROM store)"
_RAISE_VERSION = "UPDATE store SET version = version + 1;"
_WRITE_BATCHES = """
    INSERT INTO notification (document, document_id, subscription_id, endpoint)
    SELECT b.document, (SELECT d.document_id FROM document AS d WHERE d.number = b.document), named.value,
        (SELECT s.endpoint FROM subscription AS s WHERE s.subscription_id = named.value)
    FROM {} ORDER BY b.number, named.key;"""


def create_triggers(options: tuple[str, ...] = (), *, has_stops: bool = False) -> None:
    """`options` are the columns that `subscription` and `former_subscription` have got since the revision 0010."""
    statements = _sqlite if op.get_bind().dialect.name == "sqlite" else _postgresql
    retired = partial(_retired, ", ".join((*_KEPT, *options)), has_stops=has_stops)
    for statement in statements((*_WATCHED, *options), retired):
        op.execute(statement)


def drop_triggers() -> None:
    """Remove what `create_triggers` has made."""
    if op.get_bind().dialect.name == "sqlite":
        for name in ("replacing", "inserted", "updating", "updated", "deleting"):
            op.execute(f"DROP TRIGGER IF EXISTS sardonyx_subscription_{name}")
    else:
        for name in ("statement", "row"):
            op.execute(f"DROP TRIGGER IF EXISTS sardonyx_subscription_{name} ON subscription")
        op.execute("DROP FUNCTION IF EXISTS sardonyx_record_change()")


def _row(name: str, columns: tuple[str, ...]) -> str:
    return f"({', '.join(f'{name}.{each}' for each in columns)})"


def _retired(kept: str, rows: str, is_removed: str = "true", *, has_stops: bool) -> str:
    """The statements for rows of `subscription` that are about to be replaced or removed."""
    for_stops = removal_statements(f"SELECT number FROM {rows} AS s WHERE {is_removed}") if has_stops else []
    return f"""
        INSERT INTO former_subscription ({kept}, until_version) SELECT {kept}, {_VERSION} FROM {rows} AS s
        WHERE delay_seconds IS NOT NULL AND suspended_at IS NULL AND is_isolated IS NULL;
        INSERT INTO unregistered (version, subscription, subscription_id)
        SELECT {_VERSION}, number, subscription_id FROM {rows} AS s WHERE {is_removed};""" + "".join(
        f"\n{statement};" for statement in for_stops
    )


def _sqlite(watched: tuple[str, ...], retired: Callable[..., str]) -> list[str]:
    """SQLite has only row triggers, and they cannot see temporary tables, so registration sets `is_registering`."""
    is_direct = "(SELECT is_registering FROM store) IS NULL"
    old = "(SELECT * FROM subscription WHERE number = OLD.number)"
    # INSERT OR REPLACE deletes a row without running its triggers. A join has no rows that go by its number.
    is_namesake = "(subscription_id = NEW.subscription_id OR number = NEW.number) AND language <> 'xscl'"
    is_renamed = "number <> NEW.number OR subscription_id <> NEW.subscription_id"
    differs = f"{_row('OLD', watched)} IS NOT {_row('NEW', watched)}"
    now = "strftime('%Y-%m-%d %H:%M:%f000', 'now')"
    batches = _WRITE_BATCHES.format("notification_batch AS b, json_each(b.subscription_ids) AS named")
    flush = f"{batches} DELETE FROM notification_batch;"
    return [
        f"""CREATE TRIGGER sardonyx_subscription_replacing BEFORE INSERT ON subscription
        WHEN {is_direct} AND EXISTS (SELECT 1 FROM subscription WHERE {is_namesake}) BEGIN
            {_RAISE_VERSION} {flush} {retired(f"(SELECT * FROM subscription WHERE {is_namesake})")}
            UPDATE subscription SET version = {_VERSION} WHERE {is_namesake};
        END""",
        f"""CREATE TRIGGER sardonyx_subscription_inserted AFTER INSERT ON subscription WHEN {is_direct} BEGIN
            {_RAISE_VERSION}
            UPDATE subscription SET version = {_VERSION} WHERE number = NEW.number;
        END""",
        f"""CREATE TRIGGER sardonyx_subscription_updating BEFORE UPDATE OF {", ".join(watched)} ON subscription
        WHEN {is_direct} AND {differs} BEGIN
            {_RAISE_VERSION} {flush} {retired(old, is_renamed)}
        END""",
        f"""CREATE TRIGGER sardonyx_subscription_updated AFTER UPDATE OF {", ".join(watched)} ON subscription
        WHEN {is_direct} AND {differs} BEGIN
            UPDATE subscription SET version = {_VERSION},
                changed_at = CASE WHEN {_row("OLD", _FIELDS)} IS {_row("NEW", _FIELDS)} THEN changed_at ELSE {now} END
            WHERE number = NEW.number;
        END""",
        f"""CREATE TRIGGER sardonyx_subscription_deleting BEFORE DELETE ON subscription WHEN {is_direct} BEGIN
            {_RAISE_VERSION} {flush} {retired(old)}
        END""",
    ]


def _postgresql(watched: tuple[str, ...], retired: Callable[..., str]) -> list[str]:
    """Registration is told by its temporary table, which earlier releases have too."""
    is_direct = "pg_catalog.to_regclass('pg_temp.sardonyx_incoming') IS NULL"
    events = f"INSERT OR DELETE OR UPDATE OF {', '.join(watched)}"
    run = "EXECUTE FUNCTION sardonyx_record_change()"
    is_renamed = "TG_OP = 'DELETE' OR number <> NEW.number OR subscription_id <> NEW.subscription_id"
    names = "json_array_elements_text(CAST(b.subscription_ids AS json)) WITH ORDINALITY AS named (value, key)"
    return [
        # The statement's trigger takes the lock of the version row before any row's, as registration does. It takes
        # the batches one at a time, because the first of them is the lock of the queue.
        f"""CREATE FUNCTION sardonyx_record_change() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp AS $$
        DECLARE
            head bigint;
        BEGIN
            PERFORM set_config('search_path', quote_ident(TG_TABLE_SCHEMA) || ', pg_temp', true);
            IF TG_LEVEL = 'STATEMENT' THEN
                {_RAISE_VERSION}
                FOR head IN SELECT number FROM notification_batch ORDER BY number LOOP
                    WITH b AS (DELETE FROM notification_batch WHERE number = head RETURNING *)
                    {_WRITE_BATCHES.format(f"b, {names}")}
                END LOOP;
                IF TG_OP = 'TRUNCATE' THEN {retired("subscription")}
                END IF;
                RETURN NULL;
            END IF;
            IF TG_OP = 'UPDATE' AND {_row("OLD", watched)} IS NOT DISTINCT FROM {_row("NEW", watched)} THEN
                RETURN NEW;
            ELSIF TG_OP <> 'INSERT' THEN {retired("(SELECT OLD.*)", is_renamed)}
            END IF;
            IF TG_OP = 'DELETE' THEN
                RETURN OLD;
            ELSIF TG_OP = 'UPDATE' AND {_row("OLD", _FIELDS)} IS DISTINCT FROM {_row("NEW", _FIELDS)} THEN
                NEW.changed_at = now();
            END IF;
            NEW.version = {_VERSION};
            RETURN NEW;
        END $$""",
        f"""CREATE TRIGGER sardonyx_subscription_statement BEFORE {events} OR TRUNCATE ON subscription
        FOR EACH STATEMENT WHEN ({is_direct}) {run}""",
        f"""CREATE TRIGGER sardonyx_subscription_row BEFORE {events} ON subscription
        FOR EACH ROW WHEN ({is_direct}) {run}""",
        # Nobody may attach the function to another table, and it has the rights of the table's owner, whoever upgrades.
        "REVOKE EXECUTE ON FUNCTION sardonyx_record_change() FROM PUBLIC",
        """DO $$ BEGIN
            EXECUTE 'ALTER FUNCTION sardonyx_record_change() OWNER TO '
                || (SELECT CAST(relowner AS regrole) FROM pg_class WHERE oid = to_regclass('subscription'));
        EXCEPTION WHEN insufficient_privilege THEN NULL;
        END $$""",
    ]
