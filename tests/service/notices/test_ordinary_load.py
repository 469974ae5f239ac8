"""A service whose joins work correctly under an ordinary load shows no problem and logs no warning."""

import logging
from datetime import timedelta

import pytest

from sardonyx import Document
from sardonyx.service.console.faults import faults_of
from sardonyx.service.joins.details import overtaking
from sardonyx.service.notices.conditions import KINDS
from tests.service.deadlines.conftest import GRACE, order
from tests.service.deadlines.inputs import Depot, send, start_with

PAYMENT = "/payment[@card->c][@amount->v] GROUP{c, 10 min}"
JOINS = {
    "unanswered": "/request[@id->a] NOT FOLLOWED BY{a = b, 0 s TO 3 s} /reply[@to->b]",
    "unanswered for an hour": "/request[@id->a] NOT FOLLOWED BY{a = b, 0 s TO 1 h} /reply[@to->b]",
    "changed": "/road[@id->a][status->old] NEXT{a = b WHERE old != new, 1 d} /road[@id->b][status->new]",
    "silent": "/beat[@host->a] NOT FOLLOWED BY{a = b, 5 min} /beat[@host->b]",
    "first": "/login[@user->a] NOT PRECEDED BY{a = b, 1 h} /login[@user->b]",
    "often": f"{PAYMENT} HAVING count() >= 3",
    "clean": """SELECT <p card="{xs:integer($c)}" amount="{translate($v, ',', '')}"/>
                FROM /payment[@card->c][@amount->v] PUBLISH clean""",
    "too-much": "clean/p[@card->c][@amount->v] GROUP{c, 10 min} HAVING sum(v) > 2000",
    "once": "/reading[@celsius > 100][@sensor->s] QUIET{s, 30 min}",
}
"""The queries of the guides to joins. `silent` has half its window, so that it fires within the test."""
STEP_SECONDS = 8
STEPS = 75
"""Together, ten minutes."""
UNANSWERED_STEPS = (0, 30, 60)


def documents_of(step):
    """The 200 documents of one step, which makes 25 a second."""
    names = [f"{step}-{number}" for number in range(97)]
    payloads = [f'<request id="{name}"/>' for name in names]
    payloads += [f'<reply to="{name}"/>' for name in names]
    payloads += [
        f'<request id="lost-{step}"/>' if step in UNANSWERED_STEPS else "<other/>",
        f"<road id='A1'><status>{'open' if step < 40 else 'closed'}</status></road>",
        f'<beat host="{"a" if step else "b"}"/>',
        '<login user="ana"/>',
        '<payment card="004" amount="1,200"/>',
        '<reading sensor="A" celsius="110"/>',
    ]
    return [Document(f"{step}/{number}", payload, "desk") for number, payload in enumerate(payloads)]


def test_ten_minutes_of_the_guides_joins_leave_health_without_a_problem(rig, caplog):
    rig.clock.move(timedelta(days=-7))
    rig.start()
    for name, query in JOINS.items():
        rig.subscribe(query, name)
    for step in range(STEPS):
        send(rig, *documents_of(step))
        rig.idle(STEP_SECONDS)
    rig.idle(GRACE)
    rig.run(rig.service.stages.joins.report_warnings())

    assert len(documents_of(0)) * UNANSWERED_STEPS[1] > overtaking._DOCUMENTS
    assert rig.absent("unanswered") == [f"{step}/194" for step in UNANSWERED_STEPS]
    assert not any(told.details.is_uncertain for told in rig.told("unanswered"))
    counts = {name: len(rig.told(name)) for name in ("changed", "silent", "first", "often", "too-much", "once")}
    assert counts == dict.fromkeys(counts, 1)
    assert rig.wait(minutes=2) == []
    assert faults_of(rig.account) == ([], [])
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []


def problems(rig):
    return [entry.title for entry in faults_of(rig.account)[0]]


def test_a_source_that_is_not_read_yet_is_a_problem_only_if_it_delays_a_deadline(rig):
    poll = start_with(rig, Depot())
    rig.subscribe()
    rig.publish(order(1))
    rig.idle(9)
    assert problems(rig) == []
    rig.idle(63 + 60 + GRACE)  # the order states its time, so its deadline also waits for lateness
    assert problems(rig) == ["Deadlines wait for a source"]
    rig.idle(9, poll)
    assert problems(rig) == []


@pytest.mark.parametrize("kind", ["joins-waiting", "rules-unchecked"])
def test_catching_up_is_a_problem_only_if_it_lasts(rig, kind):
    rig.start().stages.publishing.conditions.about().begin(kind, "It is behind", after=timedelta(minutes=15))
    assert problems(rig) == []
    rig.clock.move(timedelta(minutes=15))
    assert problems(rig) == [KINDS[kind].begun]
