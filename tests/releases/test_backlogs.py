"""A service of release 30c70b4 delivers its backlog under the issued ids, and publishes no old document again."""

import json
from pathlib import Path

import pytest

from tests.releases.archives import extract
from tests.releases.corrected_searches import checked_searches
from tests.releases.writers import backlogs
from tests.support.databases import empty_database, sql

FIXTURE = Path(__file__).with_name("fixtures") / "30c70b4" / "backlogs"


@pytest.mark.parametrize("kind", ["sqlite", "postgresql"])
@pytest.mark.usefixtures("ids_of_released_services")
def test_the_service_continues(kind, tmp_path, request, caplog):
    """It also keeps its open deadlines, a paused join and doubtful queries. In PostgreSQL, it stays in `public`."""
    extract(FIXTURE / f"{kind}.tar.xz", tmp_path)
    url = empty_database(request.getfixturevalue("server")) if kind == "postgresql" else None
    found = backlogs.resume(tmp_path, url)
    assert found["published again"] == found["notifications after the same input"] == []
    doubtful = found["notifications of the doubtful queries"]
    (pair_of_dates,) = (row for row in doubtful if row[0] == "dates in WHERE")  # that release did not order dates
    assert pair_of_dates[1:3] == ["texts", "d16"]
    doubtful.remove(pair_of_dates)
    (exponent,) = (row for row in doubtful if (row[0], row[2]) == ("an exponent", "d17"))
    doubtful.remove(exponent)
    expected = json.loads((FIXTURE / f"{kind}.json").read_text())
    searches = checked_searches(doubtful)
    for rows in (doubtful, expected["notifications of the doubtful queries"]):
        rows[:] = [row for row in rows if row[0] not in searches]
    for rows in (each["notifications after new documents"] for each in (found, expected)):
        (letter,) = (row for row in rows if row[1] == "letters")
        del letter[2:]  # the id of a new file depends on its path
        (road,) = (row for row in rows if row[1] == "roads")
        road[2:] = [road[2].partition("#")[2]]  # a new record is named after the masked URL of its feed
    leaks = [row for row in expected["notifications of the doubtful queries"] if row not in doubtful]
    assert [(row[0], row[2]) for row in leaks] == [
        ("except that removes nothing", "d0"),
        ("without", "d1"),
        ("without in a join", "d16"),
        ("without, from the wrong start", "d0"),
    ]
    doubtful += leaks
    doubtful.sort()
    expected["notifications of the doubtful queries"].sort()
    assert sorted(each["subscription_id"] for each in found["dead letters"]) == [row[0] for row in leaks]
    found["dead letters"] = []
    assert found == expected
    assert "rebuilding the join state" not in caplog.text, "a snapshot is unreadable"
    if url:
        assert sql(url, "SELECT schemaname FROM pg_tables WHERE tablename = 'document'") == [("public",)]
