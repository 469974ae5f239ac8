"""Every URL of libpq names the same server for Sardonyx, and those of SQLAlchemy keep their meaning."""

import pytest
import sqlalchemy as sa
from psycopg.conninfo import conninfo_to_dict

from sardonyx.errors import SettingsError
from sardonyx.service import ServiceSettings
from sardonyx.spark.subscriptions import is_store
from sardonyx.store.db import engines
from sardonyx.system.locations import redacted


def parameters(engine):
    """What the driver would get. Nothing connects."""
    given = engine.dialect.create_connect_args(engine.url)[1]
    return {name: str(value) for name, value in given.items() if name != "context" and str(value).strip(",")}


@pytest.mark.parametrize(
    "url",
    [
        "postgres://",
        "postgres://me:s3cret@db/shop",
        "postgres://:s3cret@db",
        "postgresql://me:s3cret@a:5001,b:5002/shop?target_session_attrs=read-write",
        "postgresql://a,b:5002/shop",
        "postgresql://[::1]:5001/shop",
        "postgresql://[::1]:5001,[::1]:5002/shop",
        "postgresql://%2Frun%2Fpostgresql:5001/shop",
        "postgresql://%40abstract/shop",
        "postgresql://:5001/sh%3Fop",
        "postgresql:///shop?host=/a,/b&port=1,2",
        "postgresql:///shop?hostaddr=127.0.0.1,127.0.0.2&port=1,2",
        "postgresql://db:5001/shop?user=me@firm&password=a@s3cret",
        "postgresql://me:s3cret%2F%40%20+@db/shop?ssl=true",
        "postgres://db/shop?password=a+s3cret&options=-c%20search_path%3Da",
    ],
)
def test_a_url_of_libpq(url):
    engine = engines.create(url)
    passed_on = engines.create(engine.url.render_as_string(hide_password=False))
    assert parameters(engine) == parameters(passed_on) == conninfo_to_dict(url)
    assert ServiceSettings(store=url).is_postgresql and is_store(url)
    assert "s3cret" not in redacted(url) + str(engine.url)


def test_one_port_applies_to_all_hosts():
    assert parameters(engines.create("postgresql://a,b?port=7")) == {"host": "a,b", "port": "7,7"}


@pytest.mark.parametrize(
    "url",
    [
        "postgresql+psycopg2://me@db/shop",
        "postgresql://me@firm:secret@db/shop",
        "postgresql://me:a/b@db/shop",
        "postgresql://me:12/b@db/shop",
        "postgresql://me:100%@db/shop",
        "postgresql:///shop?host=a:1&host=b:2",
        "postgresql:///shop?host=a:1",
        "postgresql://db/shop?options=-c+search_path%3Da",
        "postgresql://db/shop?options=-csearch_path=a",
    ],
)
def test_a_url_of_sqlalchemy(url):
    expected = sa.create_engine(sa.make_url(url).set(drivername="postgresql+psycopg"))
    assert parameters(engines.create(url)) == parameters(expected)


@pytest.mark.parametrize("rest", ["a@s3cret@db/shop", "s3cret@db:port/shop", "s3cret@/shop?host=a,b&port=1,2,3"])
def test_an_invalid_url_is_refused_without_its_password(rest):
    with pytest.raises(SettingsError, match="no valid URL") as refusal:
        engines.create(f"postgres://me:{rest}")
    assert "s3cret" not in str(refusal.value)
