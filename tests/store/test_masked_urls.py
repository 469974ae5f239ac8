"""Migration 0038 masks the URLs in the texts that release 0.7.0 stored, on both databases."""

from datetime import UTC, datetime

import sqlalchemy as sa

from sardonyx import Subscription
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.relational import install
from sardonyx.store import Store, tables
from tests.support.migrated import BACK_TO_0031

NOW = datetime(2025, 5, 1, tzinfo=UTC)
FEED = "https://feeds.example/private/rss?appid=1&as=xml"
HOOK = "http://hooks.example/private/hook"
OF_NAMESPACE = "its root is in the namespace http://www.w3.org/2005/Atom"


def rows_of(feed, moved, path, title):
    """Each row as its table, the column of its text, and its values."""
    in_xml = feed.replace("&", "&amp;")
    answer = f"Cannot POST {path}; it leads to {moved}"
    attempt = {"first_notification": 1, "last_notification": 1, "attempted_at": NOW, "duration_ms": 1}
    condition = {"stream": "", "cause": "", "since": NOW, "due_at": NOW, "events": 0, "told_events": 0}
    condition |= {"state": "told", "has_returned": False}
    endpoint = {"endpoint_id": "@acme:hook", "url": HOOK, "secret": "", "cursor": 0}
    added = {"source_id": FEED, "stream": "news", "tenant": "", "url": FEED, "added_at": NOW, "notify_backlog": False}
    notices = [
        ("notices", f'<notice kind="source-failing" source="{in_xml}" title="{in_xml} fails">{in_xml}.</notice>'),
        ("notices", f'<notice kind="stream-warning">{OF_NAMESPACE}</notice>'),
        ("@acme:notices", f'<notice kind="endpoint-failing" endpoint="hook">{answer}</notice>'),
        ("shop", f'<notice kind="source-failing">{HOOK}</notice>'),
    ]
    return [
        (tables.tenant, "tenant_id", {"tenant_id": "acme", "streams": "[]", "publish_streams": "[]", "quotas": "{}"}),
        (tables.source, "error", {"source_id": FEED, "stream": "news", "error": f"{moved} returned 500"}),
        (tables.feed, "title", {**added, "every_seconds": 60, "title": title}),
        (tables.endpoint, "paused_reason", {**endpoint, "paused_reason": answer}),
        (tables.attempt, "answer", {**attempt, "endpoint": "@acme:hook", "answer": answer}),
        (tables.dead_letter, "message", {"kind": "delivery", "endpoint": "@acme:hook", "message": answer}),
        (tables.dead_letter, "message", {"kind": "source", "message": f"{feed}: {OF_NAMESPACE}"}),
        (tables.condition, "text", {**condition, "subject": FEED, "kind": "source-failing", "text": f"({moved})"}),
        (tables.condition, "text", {**condition, "subject": "", "kind": "deadlines-held", "text": f"'{feed}' fails"}),
        *(
            (tables.document, "payload", {"document_id": str(number), "stream": stream, "payload": text.encode()})
            for number, (stream, text) in enumerate(notices)
        ),
    ]


def test_stored_texts_lose_the_paths_of_urls(store):
    moved = "https://www.example/private/moved"
    with store.writing() as connection:
        for table, _, values in rows_of(FEED, moved, "/private/hook", FEED):
            connection.execute(sa.insert(table).values(values))
    if store.engine.dialect.name == "postgresql":
        install(store)
    store.register_many([Subscription("all", "/notice")])
    with store.writing() as connection:
        for statement in BACK_TO_0031:
            connection.execute(sa.text(statement))

    Store(store.engine.url.render_as_string(hide_password=False)).close()
    with store.reading() as connection:
        for table, column, values in rows_of(shown_url(FEED), shown_url(moved), "***", None):
            assert values[column] in connection.scalars(sa.select(table.c[column])).all()
        assert connection.scalar(sa.select(sa.func.count()).select_from(tables.notification)) == 0
