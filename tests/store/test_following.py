"""A Spark stream's driver follows a store in a schema of PostgreSQL."""

from __future__ import annotations

from pathlib import Path

import pytest
import sqlalchemy as sa

from sardonyx import Limits
from sardonyx.errors import SettingsError
from sardonyx.spark.streams.followed import FollowedSubscriptions
from sardonyx.store import Store


def test_changes_arrive_and_the_password_is_not_stored(database: str, tmp_path: Path) -> None:
    url = sa.make_url(database)
    url = url.set(password=url.password or "s3cret")

    def follow(schema: str) -> FollowedSubscriptions:
        address = url.update_query_dict({"schema": schema}).render_as_string(hide_password=False)
        return FollowedSubscriptions(address, tmp_path, Limits())

    with Store(database, schema="alerts") as store:
        with pytest.raises(SettingsError, match="does not exist"):
            follow("mistyped").refresh()
        followed = follow("alerts")
        for count in (1, 2):
            store.register_many([(str(count), "/a")])
            assert followed.refresh()[0].generation.subscriptions == count
        with store.reading() as connection:
            connection.exec_driver_sql(
                "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity "
                "WHERE datname = current_database() AND pid <> pg_backend_pid()"
            )
        population, problem = followed.refresh()
        assert population.generation.subscriptions == 2
        assert "cannot be read" in problem
        assert followed.refresh()[1] is None
    stored = b"".join(file.read_bytes() for file in tmp_path.iterdir())
    assert url.password.encode() not in stored + problem.encode()
