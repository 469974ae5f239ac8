"""Every limit, option of XPush and setting of joins changes what a `Broker` does."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits, Subscription, XPushSettings

TEXT = "x" * 100
PAYLOAD = f"""<!DOCTYPE order [<!ENTITY t "{TEXT}"><!ENTITY u "&t;&t;&t;&t;&t;&t;&t;&t;">]>
<order a="1" b="2"><line><item>&u;</item></line></order>"""
LOW_LIMITS: dict[str, dict[str, Any]] = {
    "document_bytes": {"document_bytes": 100},
    "depth": {"depth": 2},
    "attributes": {"attributes": 1},
    "name_bytes": {"name_bytes": 4},
    "text_bytes": {"text_bytes": 500},
    "nodes": {"nodes": 4},
    "entity_amplification": {"entity_amplification": 1, "entity_floor_bytes": 0},
    "entity_floor_bytes": {"entity_amplification": 1, "entity_floor_bytes": 10},
    "entity_bytes": {"entity_bytes": 500},
    "entity_depth": {"entity_depth": 1},
    "doctype": {"doctype": "forbid"},
    "query_bytes": {"query_bytes": 10},
    "query_depth": {"query_depth": 1},
    "query_parts": {"query_parts": 3},
    "cost_limit": {"cost_limit": 1},
    "output_bytes": {"output_bytes": 100},
}
UNPACKING = {"unpacked_bytes", "unpacked_ratio", "archive_members", "archive_depth"}
"""Limits of readers, not of a `Broker`; see tests/inputs."""


def notified(limits: dict[str, Any]) -> set[str]:
    broker = Broker(BrokerSettings(limits=Limits(**limits)))
    broker.register_many(
        [("filter", "/order[line[count(item) = 1]]"), Subscription("copy", "<r>{//item, //item}</r>", "xquery")]
    )
    return {each.subscription_id for each in broker.publish(Document("d", PAYLOAD))}


def test_every_limit_has_a_case() -> None:
    assert (
        LOW_LIMITS.keys() | UNPACKING | {"allow_misleading_queries", "json_documents", "repair"}
        == Limits.model_fields.keys()
    )


@pytest.mark.parametrize("name", LOW_LIMITS)
def test_a_limit_refuses_what_its_default_allows(name: str) -> None:
    others = {other: value for other, value in LOW_LIMITS[name].items() if other != name}
    assert notified(LOW_LIMITS[name]) < notified(others) == {"filter", "copy"}


@pytest.mark.parametrize("name", XPushSettings.model_fields)
def test_an_option_of_xpush_changes_the_machine_but_no_answer(name: str) -> None:
    def run(options: XPushSettings) -> tuple[list[list[str]], dict[str, Any]]:
        broker = Broker(BrokerSettings(xpush=options), matcher="xpush")
        broker.register_many((f"q{n}", f"/{root}[b = {n}][c]") for n, root in enumerate("aaaaz"))
        answers = [broker.match(f"<a><b>{n}</b><c/><d><b>4</b><c/></d></a>") for n in range(3)]
        return answers, {key: value for key, value in broker.stats().items() if key.startswith("xpush_")}

    default = getattr(XPushSettings(), name)
    answers, statistics = run(XPushSettings(**{name: not default if isinstance(default, bool) else 0}))
    assert answers == [["q0"], ["q1"], ["q2"]]
    assert statistics != run(XPushSettings())[1]


def joined(settings: dict[str, Any], order: datetime | None, ship: datetime | None) -> tuple[list[Any], Broker]:
    """The results and the kinds of dead letters of an order and its shipment, whose own times are a day apart."""
    broker = Broker(BrokerSettings(joins=JoinSettings(**settings)))
    query = "SELECT <sent/> FROM /order[id->a] JOIN{a = b, 1 h} /ship[id->b]"
    broker.register("sent", query, language="xscl")
    found: list[Any] = []
    for name, day, moment in (("order", 1, order), ("ship", 2, ship)):
        payload = f"<{name} xmlns:t='urn:t' t:at='2020-01-0{day}T00:00:00Z'><id>1</id></{name}>"
        report = broker.publish(Document(name, payload, "shop", moment))
        found += [*(each.result for each in report), *(each.kind for each in report.dead_letters)]
    return found, broker


PAST = datetime(2020, 1, 1, tzinfo=UTC)
NEXT_WEEK = datetime.now(UTC) + timedelta(days=7)
SENT, TOO_EARLY = ["<sent/>"], ["future_timestamp"] * 2
JOIN_CASES = [
    ({"lateness": "5 min"}, (PAST, PAST - timedelta(seconds=65)), ["late_document"], SENT),
    ({"ahead": "8 d"}, (NEXT_WEEK, NEXT_WEEK), TOO_EARLY, SENT),
    ({"ahead_by_stream": {"shop": "8 d"}}, (NEXT_WEEK, NEXT_WEEK), TOO_EARLY, SENT),
    ({"state_bytes": 1}, (PAST, PAST), SENT, ["state_limit"] * 2),
    ({"results": False}, (PAST, PAST), SENT, [None]),
    ({"timestamps": {"shop": "/*/@p:at"}, "namespaces": {"p": "urn:t"}}, (None, None), SENT, []),
]


@pytest.mark.parametrize(("settings", "times", "by_default", "expected"), JOIN_CASES)
def test_a_setting_of_joins_changes_the_outcome(
    settings: dict[str, Any], times: tuple[datetime, datetime], by_default: list[Any], expected: list[Any]
) -> None:
    assert (joined({}, *times)[0], joined(settings, *times)[0]) == (by_default, expected)


def test_the_cache_of_joins_changes_no_outcome() -> None:
    for settings, is_cleared in (({}, False), ({"memory_bytes": 0}, True)):
        found, broker = joined(settings, PAST, PAST)
        assert found == SENT
        assert len(broker.publish(Document("again", "<ship><id>1</id></ship>", "shop", PAST))) == 1
        assert bool(broker.stats()["join_decision_clears"]) == is_cleared


def test_every_setting_of_joins_has_a_case() -> None:
    """Two need a runner with a clock: see tests/service/deadlines/test_firing.py and tests/joins/test_holds.py.

    tests/joins/test_declared_times.py has the cases of `time_zone`.
    """
    others = {"memory_bytes", "grace", "hold_timeout", "time_zone"}
    assert {name for case in JOIN_CASES for name in case[0]} | others == JoinSettings.model_fields.keys()
