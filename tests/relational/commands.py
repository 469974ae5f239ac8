"""Running commands and matchers on a database."""

from __future__ import annotations

from contextlib import closing
from typing import Any

from click.testing import CliRunner

from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.relational import Matcher
from sardonyx.store import Store


def command(*arguments: object) -> str:
    """Run `sardonyx relational`; its refusal is a `SettingsError`."""
    done = CliRunner().invoke(main, ["relational", *map(str, arguments)], catch_exceptions=False)
    if done.exit_code == 2:
        raise SettingsError(" ".join(done.output.split()))
    assert done.exit_code == 0, done.output
    return done.output


def exercise(store: Store, database: Any = None, **options: Any) -> None:
    """Register, replace, remove and match."""
    store.register_many([("range", "/a[@k > 1]"), ("checked", "/a[not(b)]"), ("gone", "/a")])
    with closing(Matcher(store, database, **options)) as matcher:
        assert matcher.match_batch(["<a k='2'/>"]).ids() == [["checked", "gone", "range"]]
        store.unregister("gone")
        store.register_many([("range", "/a[@k > 2]")])
        for _ in range(2):
            assert matcher.match_batch(["<a k='2'/>", "<a k='3'><b/></a>"]).ids() == [["checked"], ["range"]]
