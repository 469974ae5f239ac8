"""A DTD named on Spark goes with the index to the workers."""

from __future__ import annotations

import pytest

from sardonyx import Broker, BrokerSettings, Limits
from sardonyx.errors import SettingsError

pytest.importorskip("pyspark")
from sardonyx.spark import prepare
from sardonyx.spark.streams.followed import FollowedSubscriptions

DTD = "<!ELEMENT a (b)> <!ELEMENT b (#PCDATA)>"
SUBSCRIPTIONS = [("1", "for $a in /a return $a//b", "xquery"), ("2", "for $a in //a return $a/b", "xquery")]


def counts(path):
    stats = Broker.load(path).stats()
    return stats["dtd_elements"], stats["plans"]


def test_an_index_that_is_made_keeps_it():
    population = prepare(SUBSCRIPTIONS, dtd=DTD)
    assert counts(population.generation.path) == (2, 1)
    for built in (population, population.generation, population.generation.path, Broker(BrokerSettings(dtd=DTD))):
        with pytest.raises(SettingsError, match="dtd: the subscriptions are an index already"):
            prepare(built, dtd=DTD)


def test_pipelines_make_their_index_with_it(tmp_path):
    (tmp_path / "a.dtd").write_text(DTD)
    (tmp_path / "t.xq").write_text(SUBSCRIPTIONS[0][1])
    followed = FollowedSubscriptions(tmp_path / "t.xq", tmp_path / "index", Limits(), tmp_path / "a.dtd")
    population, _ = followed.refresh()
    assert counts(population.generation.path) == (2, 1)
    again = FollowedSubscriptions(tmp_path / "t.xq", tmp_path / "index", Limits()).refresh()[0]
    assert counts(again.generation.path) == (0, 1)
    with pytest.raises(SettingsError, match="published generations"):
        FollowedSubscriptions(tmp_path / "index", tmp_path / "other", Limits(), tmp_path / "a.dtd")
