"""Mask the URLs of webhooks and feeds in the errors, attempts, titles and notices of earlier releases.

Document ids stay: subscribers and join state hold them, and notification ids are computed from them.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from xml.sax.saxutils import escape, quoteattr, unescape

import sqlalchemy as sa
from alembic import op

from sardonyx.inputs.shown_urls import secret_parts, shown_url
from sardonyx.system.redaction import redact

revision = "0038"
down_revision = "0037"

_URL = re.compile(r"""https?://[^\s"<>]+?(?=['”)]?[:;,.]?(?:[\s"<>]|$))""", re.IGNORECASE)
_HOST = re.compile(r"://(?:[^/?#]*@)?([^/?#]*)")
_NOTICE = re.compile(r"<notice ([^>]*)>([^<]*)</notice>")
_ATTRIBUTE = re.compile(r"""(\w+)=(["'])(.*?)\2""")
_KINDS_WITH_URLS = ("source-", "endpoint-")
"""All URLs in these conditions and notices are masked, since a redirect may have led to another host."""
_HAS_TRIGGER = sa.text(
    "SELECT 1 FROM pg_trigger WHERE tgrelid = 'document'::regclass AND tgname = 'sardonyx_payload_updated' "
    "AND tgenabled = 'O'"
)


class _Masks:
    """Masks texts about the stored sources and endpoints."""

    def __init__(self, connection: sa.Connection) -> None:
        endpoints = connection.execute(sa.text("SELECT endpoint_id, url FROM endpoint"))
        self._webhooks = {row.endpoint_id: row.url for row in endpoints}
        sources = connection.scalars(sa.text("SELECT source_id FROM source"))
        self._hosts = {host for name in sources if _URL.search(name) for host in _HOST.findall(name)[:1]}

    def all_urls(self, text: str, endpoint_id: str | None = None) -> str:
        """Mask every URL, and the parts of an endpoint's URL that its receiver has quoted."""
        text = _URL.sub(lambda url: shown_url(url[0]), text)
        with suppress(ValueError):
            text = redact(text, secret_parts(self._webhooks.get(endpoint_id, "")))
        return text

    def urls_of_sources(self, text: str) -> str:
        """Mask the URLs at the hosts of sources. Any other URL may be a namespace, or data."""
        return _URL.sub(lambda url: shown_url(url[0]) if _HOST.findall(url[0])[0] in self._hosts else url[0], text)

    def of_kind(self, kind: str, text: str, subject: str) -> str:
        """Mask the text of a condition or a notice."""
        if not kind.startswith(_KINDS_WITH_URLS):
            return self.urls_of_sources(text)
        return self.all_urls(text, subject if kind.startswith("endpoint-") else None)

    def of_letter(self, row: Any) -> str:
        """Mask the message of a dead letter."""
        return self.urls_of_sources(row.message) if row.endpoint is None else self.all_urls(row.message, row.endpoint)

    def of_notice(self, row: Any) -> bytes:
        """Mask the attributes and the text of a notice."""
        payload = bytes(row.payload)
        if (notice := _NOTICE.fullmatch(payload.decode(errors="replace"))) is None:
            return payload
        about = {name: unescape(value, {"&quot;": '"'}) for name, _, value in _ATTRIBUTE.findall(notice[1])}
        kind = about.get("kind", "")
        endpoint_id = row.stream.removesuffix("notices") + about.get("endpoint", "")
        masked = about | {name: self.of_kind(kind, about[name], "") for name in about.keys() & {"source", "title"}}
        text = escape(self.of_kind(kind, unescape(notice[2]), endpoint_id))
        if masked == about and text == notice[2]:
            return payload
        attributes = " ".join(f"{name}={quoteattr(value)}" for name, value in masked.items())
        return f"<notice {attributes}>{text}</notice>".encode()


def upgrade() -> None:
    """Up to release 0.7.0, these texts had the paths and queries of URLs."""
    connection = op.get_bind()
    masks = _Masks(connection)
    _rewrite("source", "error", ("source_id", "stream"), lambda row: masks.all_urls(row.error))
    _rewrite("endpoint", "paused_reason", ("endpoint_id",), lambda row: masks.all_urls(row[0], row.endpoint_id))
    _rewrite("attempt", "answer", ("number", "endpoint"), lambda row: masks.all_urls(row.answer, row.endpoint))
    _rewrite("dead_letter", "message", ("number",), masks.of_letter, reads=("endpoint",))
    condition_key = ("subject", "stream", "kind", "cause")
    _rewrite("sardonyx_condition", "text", condition_key, lambda row: masks.of_kind(row.kind, row.text, row.subject))
    # An import took the URL for the title of a feed that had none.
    op.execute("UPDATE sardonyx_feed SET title = NULL WHERE title LIKE 'http://%' OR title LIKE 'https://%'")

    # The trigger would match a changed notice again.
    has_trigger = connection.dialect.name == "postgresql" and connection.scalar(_HAS_TRIGGER)
    if has_trigger:
        op.execute("ALTER TABLE document DISABLE TRIGGER sardonyx_payload_updated")
    is_notice = "stream = 'notices' OR stream IN (SELECT '@' || tenant_id || '\\:notices' FROM sardonyx_tenant)"
    _rewrite("document", "payload", ("number",), masks.of_notice, reads=("stream",), where=is_notice)
    if has_trigger:
        op.execute("ALTER TABLE document ENABLE TRIGGER sardonyx_payload_updated")


def _rewrite(
    table: str,
    column: str,
    key: tuple[str, ...],
    masked: Callable[[Any], str | bytes],
    *,
    reads: tuple[str, ...] = (),
    where: str | None = None,
) -> None:
    """Replace the values of a column that `masked` changes. It gets the column, the key and the columns in `reads`."""
    connection = op.get_bind()
    query = f"SELECT {', '.join((column, *key, *reads))} FROM {table} WHERE {where or f'{column} IS NOT NULL'}"
    rows = connection.execute(sa.text(query).execution_options(yield_per=1000))
    changes = [row._asdict() | {column: value} for row in rows if (value := masked(row)) != row[0]]
    if changes:
        is_row = " AND ".join(f"{name} = :{name}" for name in key)
        connection.execute(sa.text(f"UPDATE {table} SET {column} = :{column} WHERE {is_row}"), changes)
