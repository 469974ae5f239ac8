"""Equal timestamps: windows with a lower bound, uncertain notifications, warnings, and pauses."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from sardonyx.errors import SardonyxError
from sardonyx.joins.engine import Pause
from sardonyx.model import to_microseconds

START = datetime(2026, 5, 1, tzinfo=UTC)
END = START + timedelta(days=1)
UNANSWERED = "/request[id->a] NOT FOLLOWED BY{{a = b, {}}} /reply[id->b]"
ANSWERED = UNANSWERED.replace("NOT ", "")
NEXT = ANSWERED.format("1 h").replace("FOLLOWED BY", "NEXT")
SILENT = "/beat[id->a] NOT FOLLOWED BY{{a = b, {}}} /beat[id->b]"
CHANGED = "/state[id->a][is->p] NEXT{a = b WHERE p != q, 1 h} /state[id->b][is->q]"


def joining(query, lateness="5 min", **settings):
    broker = Broker(BrokerSettings(joins=JoinSettings(lateness=lateness, **settings)))
    broker.register("j", query, language="xscl")
    return broker


def event(name, second, more="", number=0, key=7):
    xml = f"<{name}><id>{key}</id>{more}</{name}>"
    return Document(f"{name}{second}-{number}", xml, timestamp=START + timedelta(seconds=second))


def warned(broker, kind):
    return {each.subject for each in broker.joins.for_owners if each.kind == kind}


def played(query, *documents, **settings):
    broker = joining(query, **settings)
    return [*broker.publish_many(documents), *broker.advance(END)]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("window", "gap", "is_partner"),
    [
        ("1 h", 0, True),
        ("1 us TO 1 h", 0, False),
        ("0 s TO 1 h", 0, True),
        ("0 TO 3600", 0, True),
        ("PT0S to PT1H", -1, False),
        ("-1 min TO 1 h", -60, True),
        ("-PT1M TO 1 h", -61, False),
        ("-1 min TO 0 s", 1, False),
        ("1 min TO 2 min", 59, False),
        ("1 min TO 2 min", 60, True),
        ("1 min TO 2 min", 120, True),
    ],
)
def test_a_lower_bound_is_included(window, gap, is_partner, order):
    documents = [event("request", 100), event("reply", 100 + gap)][::order]
    assert len(played(ANSWERED.format(window), *documents)) == is_partner
    assert len(played(UNANSWERED.format(window), *documents)) == (not is_partner)


def test_a_reply_that_overtook_is_kept_without_lateness(tmp_path):
    query = UNANSWERED.format("-1 min TO 1 h")
    first, second = joining(query, "0 s"), joining(query, "0 s")
    first.publish_many([event("reply", 0), event("other", 60)])
    first.save_state(tmp_path / "state")
    second.restore_state(tmp_path / "state")
    assert [*second.publish(event("request", 60)), *second.advance(END)] == []


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("/a->x JOIN{x = y, 0 s TO 1 h} /b->y", "only the windows of FOLLOWED BY and NOT FOLLOWED BY"),
        ("/a->x NEXT{x = y, 0 s TO 1 h} /b->y", "only the windows of FOLLOWED BY and NOT FOLLOWED BY"),
        ("/a->x GROUP{x, 0 s TO 1 h} HAVING count() > 1", "only the windows of FOLLOWED BY and NOT FOLLOWED BY"),
        (ANSWERED.format("2 h TO 1 h"), "is after its end"),
        (ANSWERED.format("-INF TO 1 h"), "must be finite"),
        (ANSWERED.format("-2 h TO -1 h"), "can not be negative"),
        (UNANSWERED.format("0 s TO INF"), "give a finite window"),
    ],
)
def test_wrong_lower_bounds_are_refused(query, message):
    with pytest.raises(SardonyxError, match=message):
        joining(query)


def test_heartbeats_do_not_answer_each_other():
    found = played(SILENT.format("-1 min TO 1 h"), event("beat", 0), event("beat", 5), event("beat", 5, number=1))
    assert [(each.due, each.uncertainty) for each in found] == [(START + timedelta(seconds=3605), None)]


@pytest.mark.parametrize(("level", "absences"), [(2, 0), (4, 2)])
def test_only_a_document_that_passes_the_left_threshold_is_no_partner(level, absences):
    query = "/m[v > 3][id->a] NOT FOLLOWED BY{a = b, 0 s TO 1 h} /m[v < 5][id->b]"
    broker = joining(query)
    broker.register("looser", query.replace("> 3", "> 0"), language="xscl")
    broker.publish_many([event("m", 0, "<v>9</v>"), event("m", 0, f"<v>{level}</v>", number=1)])
    assert sum(each.subscription_id == "j" for each in broker.advance(END)) == absences


@pytest.mark.parametrize(("gap", "uncertainty"), [(-1, "tie"), (-10, "tie"), (-11, None), (3601, None)])
def test_an_absence_just_after_its_reply_is_uncertain(gap, uncertainty):
    documents = sorted([event("reply", 100 + gap), event("request", 100)], key=lambda each: each.timestamp)
    (found,) = played(UNANSWERED.format("1 h"), *documents, lateness="0 s")
    assert found.uncertainty == uncertainty


def test_next_pairs_whose_partners_tie_are_uncertain():
    states = [(0, "new"), (1, "paid"), (1, "packed"), (2, "sent")]
    found = played(CHANGED, *(event("state", at, f"<is>{name}</is>", name) for at, name in states))
    assert {each.documents: each.uncertainty for each in found} == {
        ("state0-new", "state1-paid"): "tie",
        ("state0-new", "state1-packed"): "tie",
        ("state1-paid", "state2-sent"): None,
        ("state1-packed", "state2-sent"): None,
    }


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("query", "warnings"),
    [
        (NEXT, 1),
        (NEXT.replace("a = b", "a = b WHERE a > 1"), 1),
        (NEXT.replace("request[", "request[id > 1]["), 1),
        (NEXT + " JOIN{b = c, 1 h} /paid[id->c]", 1),
        (NEXT.replace("a = b", "a = b WHERE a > 100"), 0),
        (ANSWERED.format("1 h"), 0),
        (ANSWERED.format("1 us TO 1 h"), 0),
    ],
)
def test_a_pair_that_a_tie_prevented_is_warned_of_once(query, warnings, order, caplog):
    pairs = ([event("request", at, key=at), event("reply", at, key=at)][::order] for at in range(2, 5))
    played(query, *(each for pair in pairs for each in pair), lateness="0 s")
    assert sum("equal timestamps" in each and "'j'" in each for each in caplog.messages) == warnings


@pytest.mark.parametrize("state_bytes", [2**30, 400_000], ids=["plain", "packed"])
def test_one_pause_notifies_once(state_bytes):
    broker = joining(SILENT.format("1 h"), "0 s", state_bytes=state_bytes)
    beats = [event("beat", 0, number=f"{key}-{n}", key=key) for n in range(20) for key in range(20)]
    assert not broker.publish_many([*beats, event("other", 1)]).dead_letters
    assert broker.joins.pending("j", 0)[0] == 20
    keys = []
    while len(step := broker.joins.advance(2**62, 0, limit=1).notifications):
        keys += step["key"].to_pylist()
    assert sorted(keys) == sorted([str(key)] for key in range(20))


def read_up_to(broker, **seconds):
    """Tell the frontiers of some undated streams."""
    read = [(stream, to_microseconds(START + timedelta(seconds=second))) for stream, second in seconds.items()]
    broker.joins.pause(max(time_us for _, time_us in read), Pause([], [], [], read, True))


@pytest.mark.parametrize(
    ("reply", "windows", "absent"),
    [
        (90, ["1 h", "-1 min TO 0 s", "30 s TO 1 h", "41 s TO 1 h"], ["41 s TO 1 h"]),
        (30, ["1 h", "-20 s TO 1 h", "-19 s TO 1 h"], ["-19 s TO 1 h", "1 h"]),
    ],
)
def test_a_request_that_has_waited_in_a_source_may_have_happened_since(reply, windows, absent):
    broker = Broker(BrokerSettings(joins=JoinSettings(lateness="5 min")))
    query = UNANSWERED.replace("/request", "shop/request").replace("/reply", "depot/reply")
    broker.register_many((window, query.format(window), "xscl") for window in windows)
    read_up_to(broker, shop=50)
    broker.publish_many([replace(event("reply", reply), stream="depot"), replace(event("request", 100), stream="shop")])
    read_up_to(broker, shop=80_000)
    assert sorted(each.subscription_id for each in broker.advance(END)) == absent


def test_a_refused_reply_leaves_only_the_windows_undecided_that_reach_it():
    broker = joining(UNANSWERED.format("1 h"), state_bytes=20_000)
    broker.register("wide", UNANSWERED.format("-1 h TO 1 h"), language="xscl")
    broker.register("shows replies", "/reply[id->a] FOLLOWED BY{a = b, 1 h} /thanks[id->b]", language="xscl")
    assert broker.publish_many([event("reply", 0, "x" * 30_000), event("request", 1800)]).dead_letters
    report = broker.advance(END)
    assert [[each.subscription_id for each in own] for own in (report, report.dead_letters)] == [["j"], ["wide"]]


@pytest.mark.parametrize(
    ("query", "names", "step"),
    [
        ("/m[on][id->a] NOT FOLLOWED BY{a = b, 1 h} /m[id->b]", ["m"], 0.001),
        (UNANSWERED.format("1 h"), ["request", "reply"], 0),
    ],
    ids=["twins", "one timestamp"],
)
def test_near_misses_of_a_hot_key_are_not_compared_again_and_again(query, names, step):
    broker = joining(query)
    broker.publish_many(event(name, n * step, "<on/>", n) for n in range(2000) for name in names)
    assert broker.stats()["join_pairs"] < 10 * 2000


def test_a_state_that_is_too_full_to_mark_ties_says_so_once(caplog):
    broker = joining(UNANSWERED.format("1 d"), state_bytes=100_000)
    for key in range(10_000):
        if broker.publish(event("request", 0, number=key, key=key)).dead_letters:
            break
    assert caplog.text.count("seven eighths full") == 1


@pytest.mark.parametrize(
    "rest", ["", " NOT FOLLOWED BY{b = c, 1 s} /pay[id->c]", " FOLLOWED BY{b = c, 9 s} /end[id->c]"]
)
def test_a_pair_is_uncertain_if_its_nearer_partner_was_late(rest, tmp_path):
    query = "/request[id->a] NEXT{a = b, 1 h} /reply[id->b]" + rest
    broker = joining(query, "0 s")
    broker.publish_many([event("request", 0, key=7), event("request", 0, number=1, key=8), event("other", 10)])
    assert [each.kind for each in broker.publish(event("reply", 5)).dead_letters] == ["late_document"]
    found = list(broker.publish_many([event("reply", 20, key=7), event("reply", 20, number=1, key=8)]))
    broker.save_state(tmp_path / "state")
    (broker := joining(query, "0 s")).restore_state(tmp_path / "state")
    found += [*broker.publish_many([event("end", 25, key=7), event("end", 25, number=1, key=8)]), *broker.advance(END)]
    assert {each.documents[0]: each.uncertainty for each in found} == {"request0-0": "unread_input", "request0-1": None}


@pytest.mark.parametrize("restarts", [False, True])
def test_a_heartbeat_that_ties_with_a_reported_pause_does_not_repeat_it(restarts, tmp_path):
    broker = joining(SILENT.format("1 min"), lateness="0 s")
    broker.publish(event("beat", 0))
    assert len(broker.advance(START + timedelta(minutes=2))) == 1
    if restarts:
        broker.save_state(tmp_path / "state")
        broker.restore_state(tmp_path / "state")
    broker.register("new", SILENT.format("1 min"), language="xscl")
    later = [event("beat", 0, number=1), event("beat", 0, number=2, key=8), event("beat", 1, key=9)]
    found = [*broker.publish_many(later), *broker.advance(END)]
    pauses = {("j", "beat0-2"), ("j", "beat1-0"), ("new", "beat0-1"), ("new", "beat0-2"), ("new", "beat1-0")}
    assert sorted((one.subscription_id, *one.documents) for one in found) == sorted(pauses)


def test_a_tie_is_warned_of_however_many_documents_have_its_timestamp(caplog):
    broker = joining("/a[id->a][v->p] NEXT{a = b WHERE p = q, 1 h} /b[id->b][v->q]")
    broker.publish_many([event("a", 0, f"<v>{number}</v>", number) for number in range(40)])
    broker.publish(event("b", 0, "<v>20</v>"))
    assert sum("equal timestamps" in each for each in caplog.messages) == 1


@pytest.mark.parametrize("count", [20, 200], ids=["short list", "hot key"])
@pytest.mark.parametrize("block", ["/c", "/a[v > 50]"])
def test_the_ties_of_other_joins_hide_no_tie(block, count):
    broker = joining(f"{block}[id->a] NEXT{{a = b, 1 h}} /b[id->b]")
    broker.register("other", "/a[v > 0][id->a] NEXT{a = b, 1 h} /b[id->b]", language="xscl")
    documents = [event("a", 0, "<v>1</v>", number) for number in range(count)]
    documents[count // 2] = event(block[1], 0, "<v>99</v>", count)
    broker.publish_many([*documents, event("b", 0)])
    assert warned(broker, "tie") == {"j", "other"}


def test_a_few_ties_that_satisfy_no_condition_are_not_warned_of():
    broker = joining("/a[id->a][v->p] NEXT{a = b WHERE p = q, 1 h} /b[id->b][v->q]")
    broker.publish_many([*(event("a", 0, "<v>1</v>", number) for number in range(20)), event("b", 0, "<v>2</v>")])
    assert not warned(broker, "tie")


def test_a_pause_that_an_outage_has_postponed_is_reported_once():
    broker = joining(SILENT.format("1 min"))
    broker.publish(event("beat", 0))
    down = [to_microseconds(START + timedelta(seconds=second)) for second in (10, 100)]
    broker.joins.pause(down[1], Pause([tuple(down)], [], [], [], True))
    assert len(broker.advance(START + timedelta(seconds=200))) == 1
    assert not [*broker.publish_many([event("beat", 0, number=1), event("other", 370)]), *broker.advance(END)]


@pytest.mark.parametrize(
    ("reply", "is_belated"),
    [
        (event("reply", 1), True),
        (event("reply", 60), True),
        (event("reply", 61), False),
        (event("reply", 1, key=8), False),
    ],
)
def test_a_reply_that_comes_after_its_absence_is_warned_of(reply, is_belated, caplog):
    broker = joining(UNANSWERED.format("1 min"), lateness="0 s")
    broker.register("longer", UNANSWERED.format("1 h"), language="xscl")
    broker.publish(event("request", 0))
    assert len(broker.advance(START + timedelta(minutes=2))) == 1
    broker.register("new", UNANSWERED.format("1 min"), language="xscl")
    assert not broker.publish(reply).dead_letters
    assert warned(broker, "belated_reply") == ({"j"} if is_belated else set())
    assert sum("absences that may be false" in each for each in caplog.messages) == is_belated


@pytest.mark.parametrize("key", ["7", "7" * 100], ids=["short key", "long key"])
def test_a_belated_reply_must_have_the_whole_key_and_pass_the_threshold(key):
    query = "/request[r->x][id->a] NOT FOLLOWED BY{{x = y AND a = b, 1 min}} /reply[v > {}][r->y][id->b]"
    broker = joining(query.format(50), lateness="0 s")
    broker.register("loose", query.format(0), language="xscl")
    broker.publish_many([event("request", 0, "<r>north</r>", n, key=f"{n}{key}") for n in range(200)])
    assert len(broker.advance(START + timedelta(minutes=2))) == 400
    broker.publish(event("reply", 1, "<r>north</r><v>99</v>", key=f"other{key}"))
    assert not warned(broker, "belated_reply")
    broker.publish(event("reply", 2, "<r>north</r><v>1</v>", key=f"150{key}"))
    assert warned(broker, "belated_reply") == {"loose"}


def test_a_belated_reply_is_warned_of_after_a_restart(tmp_path):
    query = "/request[r->x][id->a] NOT FOLLOWED BY{x = y AND a = b, 1 min} /reply[r->y][id->b]"
    broker = joining(query, lateness="0 s")
    broker.publish(event("request", 0, "<r>north</r>"))
    assert len(broker.advance(START + timedelta(minutes=2))) == 1
    broker.save_state(tmp_path / "state")
    # The other join gives the equalities other numbers, in another order.
    restarted = Broker(broker.settings)
    restarted.register("other", "/request[id->a] NOT FOLLOWED BY{a = b, 1 min} /reply[id->b]", language="xscl")
    restarted.register("j", query, language="xscl")
    restarted.restore_state(tmp_path / "state")
    restarted.publish(event("reply", 1, "<r>7</r>", key="north"))
    assert not warned(restarted, "belated_reply")
    restarted.publish(event("reply", 2, "<r>north</r>"))
    assert warned(restarted, "belated_reply") == {"j"}


@pytest.mark.parametrize(
    ("second_message", "marks"),
    [
        ("<state><id>7</id><is>busy</is></state><state><id>7</id><is>off</is></state>", ["tie", "tie"]),
        ("<state><id>7</id><is>busy</is></state><state><id>8</id><is>off</is></state>", [None]),
        ("<state><id>7</id><id>7</id><is>busy</is></state>", [None]),
    ],
)
def test_next_partners_in_one_document_are_tied(second_message, marks):
    messages = ["<state><id>7</id><is>idle</is></state>", second_message]
    documents = [
        Document(str(second), f"<batch>{message}</batch>", timestamp=START + timedelta(seconds=second))
        for second, message in enumerate(messages)
    ]
    assert [each.uncertainty for each in played(CHANGED.replace("/state", "//state"), *documents)] == marks


@pytest.mark.parametrize(
    ("query", "mark"),
    [
        ("//request[id->a] NOT FOLLOWED BY{a = b, 0 s TO 1 h} //reply[id->b]", "tie"),
        ("//request[id->a] NOT PRECEDED BY{a = b, 1 h} //reply[id->b]", "tie"),
        ("//request[id > 0][id->a] NOT FOLLOWED BY{a = b, 1 h} //request[id->b]", None),
    ],
)
def test_the_work_for_a_reply_does_not_grow_with_the_requests_in_its_document(query, mark):
    def work_for_each_pair(count):
        broker = joining(query)
        events = "<request><id>7</id></request><reply><id>7</id></reply>" * count
        broker.publish(Document("early", "<request><id>8</id></request>", timestamp=START - timedelta(hours=2)))
        report = broker.publish_many([Document("batch", f"<batch>{events}</batch>", timestamp=START)])
        absences = [each for each in (*report, *broker.advance(END)) if each.document_id == "batch"]
        assert {each.uncertainty for each in absences} == {mark}
        return broker.stats()["join_work"] / count**2

    assert work_for_each_pair(80) < 2 * work_for_each_pair(10)
