"""The endpoints of an earlier release get what digests need, also in a schema of PostgreSQL."""

from sardonyx.service.delivery.digests import Rest
from sardonyx.store import Store
from sardonyx.store.service.delivery import endpoints
from tests.relational.released import unpacked
from tests.releases.writers.sql_schema import SCHEMA
from tests.support.databases import empty_database, sql


def test_each_endpoint_of_a_channel_gets_its_own_link_secret(server):
    url = empty_database(server)
    sql(url, unpacked("9a070ee", "postgresql.sql").decode())
    insert = f'INSERT INTO "{SCHEMA}".endpoint (endpoint_id, url, secret, cursor, channel)'
    sql(url, f"{insert} VALUES ('ana', '', '', 0, 'mail'), ('bo', '', '', 0, 'mail'), ('hook', '', '', 0, NULL)")
    with Store(url, schema=SCHEMA) as store:
        secrets = {row.endpoint_id: row.link_secret for row in endpoints.load(store)}
        rest = Rest("ana", 0, 9, 9)
        assert [Rest.of(store, rest.token(secrets[name])) for name in ("ana", "bo")] == [rest, None]
    assert secrets["hook"] is None
