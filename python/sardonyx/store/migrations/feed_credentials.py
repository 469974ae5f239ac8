"""Part of revision 0006: remove the passwords and tokens of feed URLs from the names of sources.

Document ids stay: subscribers and join state hold them, and notification ids are computed from them.
"""

import sqlalchemy as sa

from sardonyx.inputs.feeds.links import public_url

_OLD = "source_id = :old AND stream = :stream"
_NEW = "source_id = :new AND stream = :stream"
# After a change of password several old names become one. The source that was polled last wins.
_FOR_EACH_SOURCE = (
    f"DELETE FROM source WHERE {_OLD} AND EXISTS (SELECT 1 FROM source WHERE {_NEW})",
    f"UPDATE source SET source_id = :new, error = NULL, etag = NULL, last_modified = NULL WHERE {_OLD}",
    f"UPDATE source_item SET item = :new WHERE {_OLD} AND item = :old",
    f"DELETE FROM source_item WHERE {_OLD} AND item IN (SELECT item FROM source_item WHERE {_NEW})",
    f"UPDATE source_item SET source_id = :new WHERE {_OLD}",
)
_DROP_STALE_MARK = (
    f"DELETE FROM source_item WHERE {_NEW} AND item = :new "
    f"AND EXISTS (SELECT 1 FROM source_item WHERE {_OLD} AND item = :old)"
)


def remove_feed_credentials(connection: sa.Connection) -> None:
    """Rename the sources that have credentials."""
    seen: set[tuple[str, str]] = set()
    sources = connection.execute(sa.text("SELECT source_id, stream FROM source ORDER BY checked_at DESC NULLS LAST"))
    for old, stream in sources.all():
        new = public_url(old) if "://" in old else old
        if new != old:
            for statement in _FOR_EACH_SOURCE if (new, stream) in seen else (_DROP_STALE_MARK, *_FOR_EACH_SOURCE):
                connection.execute(sa.text(statement), {"old": old, "new": new, "stream": stream})
        seen.add((new, stream))
