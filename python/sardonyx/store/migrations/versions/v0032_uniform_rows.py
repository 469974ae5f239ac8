"""Browser sessions, logged pauses, long items of sources and Spark's settings get one form each."""

import hashlib
import json

import sqlalchemy as sa
from alembic import op

from sardonyx.store.column_types import EXACT_TEXT
from sardonyx.store.sizes import bytes_of

revision = "0032"
down_revision = "0031"

_LONGEST_KEY = 2600
_HASHED = "\x1bsha256:"
_LONGEST_ESCAPE = 6
"""The most characters of JSON for one byte of a text."""


def upgrade() -> None:
    """Rewrite the rows."""
    _mark_sessions()
    _complete_pauses(op.get_bind())
    _hash_long_items(op.get_bind())
    _complete_shared_settings(op.get_bind())


def _mark_sessions() -> None:
    """Release 0.1.0 told a browser session from an API key by its name."""
    op.execute(
        "UPDATE api_key SET parent = 0 "
        "WHERE parent IS NULL AND name = 'a browser' AND tenant IS NULL AND expires_at IS NOT NULL"
    )


def _complete_pauses(connection: sa.Connection) -> None:
    """Before release 0.5.0, the JSON array of a pause ended with a boolean, and lacked the list `separate`."""
    log = sa.table("sardonyx_join_advance", sa.column("pause", sa.Text))
    pause = log.c.pause
    completed = sa.func.substr(pause, 1, sa.func.length(pause) - 1, type_=sa.Text) + ", []]"
    connection.execute(sa.update(log).where(~pause.endswith("]]")).values(pause=completed))


def _hash_long_items(connection: sa.Connection) -> None:
    """Before release 0.5.0, an item was its own key, however long it was."""
    key = ("source_id", "stream", "item")
    items = sa.table("source_item", *(sa.column(name, sa.Text) for name in key), sa.column("mark", EXACT_TEXT))
    may_be_long = bytes_of(*items.c[key]) >= _LONGEST_KEY // _LONGEST_ESCAPE
    # The table also has other state, such as the documents received from a site, whose keys are never hashed.
    sources = sa.table("source", sa.column("source_id"), sa.column("stream"))
    is_of_source = sa.exists().where(sources.c.source_id == items.c.source_id, sources.c.stream == items.c.stream)
    rows = sa.select(items, sa.type_coerce(items.c.item, EXACT_TEXT).label("text"))
    for source_id, stream, stored, mark, item in connection.execute(rows.where(may_be_long, is_of_source)).all():
        if not item.startswith(_HASHED) and len(json.dumps(source_id + stream + item)) > _LONGEST_KEY:
            hashed = sa.literal(_HASHED + hashlib.sha256(json.dumps(item).encode()).hexdigest(), EXACT_TEXT)
            row = sa.update(items).filter_by(source_id=source_id, stream=stream, item=stored)
            connection.execute(row.values(item=hashed, mark=json.dumps([item, mark])))


def _complete_shared_settings(connection: sa.Connection) -> None:
    """Up to release 0.7.0, two settings were left out while they had their defaults, and streams had one more.

    Each goes where the service writes it, because the service takes any other text for a change of its settings.
    """
    settings = sa.table("sardonyx_shared_settings", sa.column("content", sa.Text))
    if (content := connection.scalar(sa.select(settings))) is not None:
        shared = json.loads(content)
        broker = shared["values"]["broker"]
        if "repair" not in broker["limits"]:
            limits = list(broker["limits"].items())
            limits.insert(list(broker["limits"]).index("query_bytes"), ("repair", False))
            broker["limits"] = dict(limits)
        broker["joins"].setdefault("time_zone", None)
        for stream in shared["values"]["streams"].values():
            stream.pop("follow_without_result", None)
        connection.execute(sa.update(settings).values(content=json.dumps(shared)))
