"""The state of polled sources, on both databases."""

from sardonyx import Subscription
from sardonyx.store import sources
from sardonyx.store.migrations.feed_credentials import remove_feed_credentials


def test_sources_that_differ_in_their_password_keep_all_items(store):
    for password in "ab":
        name = f"http://me:{password}@localhost/feed"
        sources.load(store, name, "s")
        sources.save(store, name, "s", {"failures": 1}, {password: "", "both": "", "gone": ""}, ())
        sources.save(store, name, "s", {"failures": 2}, {"both": "new"}, ["gone"])
    with store.writing() as connection:
        remove_feed_credentials(connection)
    row, items = sources.load(store, "http://localhost/feed", "s")
    assert (row.failures, items) == (2, {"a": "", "b": "", "both": "new"})


def test_a_subscription_without_a_namespace_is_found(store):
    store.register_many([Subscription("old", "//atom:entry", namespaces={"atom": "urn:a"}, stream="s")])
    asked = [("s", "atom", "urn:b"), ("s", "atom", "urn:a"), ("s", "rss", "urn:b"), ("t", "atom", "urn:b")]
    assert [sources.subscription_without(store, *each) for each in asked] == ["old", None, None, None]
