"""Part of revision 0006: remove `user:password@` of feed URLs from names, document ids and messages.

Notification ids and document numbers stay. Without such a feed, only the table `source` is read.
"""

import sqlalchemy as sa

from sardonyx.inputs.feeds.links import split_credentials

_OLD = "source_id = :old AND stream = :stream"
_NEW = "source_id = :new AND stream = :stream"
_IS_AFFECTED = "substr(document_id, 1, length(:secret)) = :secret"
_CLEAN_ID = "replace(document_id, :secret, :scheme)"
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
_FOR_EACH_SECRET = (
    (
        f"UPDATE document SET document_id = {_CLEAN_ID} || CASE WHEN EXISTS (SELECT 1 FROM document AS other "
        "WHERE other.stream = document.stream AND other.document_id = replace(document.document_id, :secret, :scheme)) "
        f"THEN '#' || number ELSE '' END WHERE {_IS_AFFECTED}"
    ),
    *(
        f"UPDATE {table} SET document_id = coalesce((SELECT document_id FROM document "
        f"WHERE document.number = {table}.document), {_CLEAN_ID}) WHERE {_IS_AFFECTED}"
        for table in ("notification", "dead_letter")
    ),
    (
        "UPDATE dead_letter SET message = replace(message, :secret, :scheme) "
        "WHERE message <> replace(message, :secret, :scheme)"
    ),
)


def remove_feed_credentials(connection: sa.Connection) -> None:
    """Rename the sources that have credentials, and what was named after them."""
    secrets: dict[str, str] = {}
    seen: set[tuple[str, str]] = set()
    sources = connection.execute(sa.text("SELECT source_id, stream FROM source ORDER BY checked_at DESC NULLS LAST"))
    for old, stream in sources.all():
        new, credentials = split_credentials(old)
        if credentials is not None:
            scheme = f"{old.partition('://')[0]}://"
            secrets[f"{scheme}{credentials}@"] = scheme
            for statement in _FOR_EACH_SOURCE if (new, stream) in seen else (_DROP_STALE_MARK, *_FOR_EACH_SOURCE):
                connection.execute(sa.text(statement), {"old": old, "new": new, "stream": stream})
        seen.add((new, stream))
    for secret, scheme in secrets.items():
        for statement in _FOR_EACH_SECRET:
            connection.execute(sa.text(statement), {"secret": secret, "scheme": scheme})
