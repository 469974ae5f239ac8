"""Each fault is told once when it begins, and once when it ends."""

import shutil
from datetime import timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.inputs.messages import Message
from sardonyx.service import watching
from sardonyx.service.contracts.sources import MessageBatch, Source
from sardonyx.service.notices.conditions import Conditions
from sardonyx.service.sources import runner
from sardonyx.service.sources.record_notices import note_records
from sardonyx.store import Delivery, Store, tables
from sardonyx.store.service import watched
from tests.service.conftest import make
from tests.service.deadlines.conftest import UNSHIPPED, at, on_both, order
from tests.service.deadlines.inputs import Depot, Feed, send, start, start_with
from tests.service.scripted_sources import Given
from tests.support.containers import zipped
from tests.support.invoices import dated_invoice


class Pushing(Source):
    """Gives some batches, and then ends its connection."""

    def __init__(self):
        self.waiting = []

    async def batches(self):
        while self.waiting:
            yield self.waiting.pop(0)


def pushing(rig, **stream):
    """A function that gives batches to a source that is never seen to fail."""
    source = Pushing()
    given = Given(label="topic", make=lambda _: source)
    (own,) = rig.start(streams={"s": {"sources": [given], **stream}}).stages.supervisor.runners
    rig.run(own.open())

    async def ignore(_error):
        return 0

    def push(*batches):
        source.waiting += batches
        rig.run(own.read())

    own._fail = ignore
    return push


def reporter(rig, name="feed", stream="s"):
    return rig.service.stages.publishing.conditions.about(name, stream)


@on_both
def test_a_failing_source_is_told_once_and_so_is_its_end_across_restarts(rig):
    depot = Depot()
    poll, depot.is_up = start_with(rig, depot), False
    poll()
    assert rig.wait(minutes=59) == []
    rig.stop()
    poll = start_with(rig, depot)
    assert rig.wait(minutes=2) == []  # it may have recovered while the service was away
    poll()
    (begun,) = rig.notices_after(seconds=1)
    assert (begun.get("kind"), begun.get("source")) == ("source-failing", "warehouse")
    assert begun.get("title") == "The source warehouse fails"
    assert "UTC: it is down.\nCheck its address" in begun.text
    rig.stop()
    poll = start_with(rig, depot)
    poll()
    assert rig.wait(days=40) == []
    rig.run(rig.service.tidy())  # it deletes the first notice
    poll()
    assert rig.wait(days=1) == []
    depot.is_up = True
    poll()
    rig.stop()
    start_with(rig, depot)()
    assert rig.wait(minutes=10) == ["source-failing-ended"]
    assert rig.wait(days=8) == []
    assert rig.service.stages.publishing.conditions.all() == {}


def test_a_source_that_comes_and_goes_causes_few_notices(rig):
    depot, told = Depot(), []
    poll = start_with(rig, depot)
    for minutes in (30, 30, *[120] * 10):
        for depot.is_up in (False, True):
            poll()
            told += rig.wait(minutes=minutes)
    assert told == ["source-failing", "source-failing-ended", "source-failing"]
    assert rig.wait(days=1) == ["source-failing-ended"]


def test_many_faults_share_few_notices_and_none_is_left_out(rig):
    rig.start()
    told = []
    for minute in range(30):
        for number in range(10):
            reporter(rig, f"feed {minute} {number}").begin("source-failing", "no route")
        told += rig.notices_after(minutes=1)
    assert len(told) == 3
    (rest,) = rig.notices_after(hours=1)
    assert rest.get("title").endswith("fails (and 269 more)")
    assert rest.text.endswith("lists 250 more.")


def test_a_crash_after_a_notice_does_not_repeat_it(rig, monkeypatch):
    rig.start()
    reporter(rig).event("source-loss", "a gap")
    with monkeypatch.context() as patch:
        patch.setattr(Conditions, "mark_told", lambda *_: None)
        assert rig.wait(minutes=1) == ["source-loss"]
        rig.crash()
    rig.start()
    assert rig.wait(minutes=1) == []


def test_a_loss_is_stored_before_its_batch_and_repeats_are_counted(rig):
    pushing(rig)(MessageBatch([Message("<a/>", "a")], follows_loss=True))
    rig.crash()
    push = pushing(rig)
    (first,) = rig.notices_after(minutes=1)
    assert (first.get("kind"), first.get("source")) == ("source-loss", "topic")
    assert "has not kept some messages" in first.text
    for _ in range(3):
        push(MessageBatch(follows_loss=True), MessageBatch(follows_loss=True, is_caught_up=True))
        assert rig.wait(hours=20) == []
    (last,) = rig.notices_after(hours=4)
    assert (last.get("kind"), "4 times from" in last.text) == ("source-loss-ended", True)
    push(MessageBatch(follows_loss=True, is_caught_up=True))
    assert [rig.wait(minutes=1), rig.wait(days=2)] == [["source-loss"], []]


def test_the_warnings_of_batches_are_told_whatever_their_numbers(rig):
    push = pushing(rig)
    push(MessageBatch(warnings=["it is 5 s behind"]))
    assert rig.wait(minutes=1) == ["source-warning"]
    push(MessageBatch(warnings=["it is 1,200 s behind", "it is not durable"]))
    assert [each.text.rpartition("UTC: ")[2] for each in rig.notices_after(minutes=1)] == [
        "it is not durable.\nStream: s"
    ]
    assert rig.service.sources()[0].warnings == ("it is 1,200 s behind", "it is not durable")
    push(MessageBatch())
    assert rig.wait(minutes=10) == ["source-warning-ended"]


def test_a_duplicate_with_a_stated_id_is_not_told(rig):
    pushing(rig)(*[MessageBatch([Message("<t>20</t>", document_id="sensor")]) for _ in range(2)])
    assert rig.notices_after(minutes=1) == []


def test_a_skipped_member_of_an_archive_is_told(rig):
    source = Depot()
    given = Given(label="dump", make=lambda _: source, interval=5)
    (own,) = rig.start(streams={"s": {"sources": [given]}}).stages.supervisor.runners
    source.waiting = [Message(zipped({"a.xml": b"<a/>", "b.txt": b"a note"}), "monday")]
    rig.run(own.open())
    rig.run(own.read())
    (notice,) = rig.notices_after(minutes=1)
    assert "'monday!/b.txt' is skipped: it is not XML" in notice.text


def test_an_envelope_that_a_change_of_unwrap_repeats_is_told(rig):
    envelope = (
        '<EDXLDistribution xmlns="urn:oasis:names:tc:emergency:EDXL:DE:1.0"><contentObject><xmlContent>'
        '<embeddedXMLContent><alert xmlns="urn:oasis:names:tc:emergency:cap:1.2"><identifier>a</identifier></alert>'
        "</embeddedXMLContent></xmlContent></contentObject></EDXLDistribution>"
    )
    for unwrap in (True, False):
        rig.stop()
        pushing(rig, profile="cap", unwrap=unwrap)(MessageBatch([Message(envelope, "envelope")]))
    (notice,) = rig.notices_after(minutes=1)
    assert (notice.get("kind"), notice.get("stream")) == ("stream-warning", "s")
    assert "subscribers may be notified a second time" in notice.text


def test_a_stuck_source_and_its_removal(rig, monkeypatch):
    push = pushing(rig)
    supervisor = rig.service.stages.supervisor
    supervisor.is_running = True
    push(MessageBatch(is_caught_up=False))
    assert rig.wait(days=1) == []  # a clock that jumps is no sign
    monkeypatch.setattr(runner, "_STUCK_SECONDS", 0)
    assert rig.wait(minutes=1) == ["source-stuck"]
    monkeypatch.setattr(runner, "_STUCK_SECONDS", 3600)
    push(MessageBatch([Message("<a/>", "a")]))
    assert rig.wait(minutes=10) == ["source-stuck-ended"]
    supervisor.runners[0].health.note("it is down")
    assert rig.wait(minutes=5) == ["source-failing"]
    rig.run(supervisor.remove(supervisor.runners))
    (ended,) = rig.notices_after(minutes=10)
    assert "it is down. The source is now paused or removed.\n" in ended.text
    assert ended.get("title").endswith(" is paused or removed")


@pytest.mark.parametrize("tenant", [None, "acme"])
def test_deadlines_that_are_overdue_are_told_to_their_owner(rig, tenant):
    depot = Depot()
    rig.joins = {"lateness": 0}
    poll, depot.is_up = start_with(rig, depot), False
    rig.become(tenant)
    rig.subscribe()
    rig.publish(order(1))
    poll()
    rig.idle(30)
    assert rig.service.stages.joins.status.overdue == {}
    rig.idle(60)
    (held,) = rig.notices_after(minutes=15)
    assert (held.get("kind"), rig.absent()) == ("deadlines-held", [])
    assert ("warehouse" in held.text) == (tenant is None)
    depot.is_up = True
    rig.idle(30, poll)
    assert (rig.wait(minutes=10), rig.absent()) == (["deadlines-held-ended"], ["o1"])


@on_both
def test_each_new_kind_of_dead_letter_is_told_to_its_owner(rig):
    rig.start()
    rig.become("acme")
    rig.account.register(Subscription("bad", "<a>{xs:integer(/order/id)}</a>", "xquery", stream="shop"))
    rig.publish(order("x"), order("y"), Document("cut", "<secret", "private"))
    (own,) = rig.notices_after(minutes=1)
    assert (own.get("title"), "2 times" in own.text) == ("An alert failed on some documents", True)
    assert (own.get("cause"), "The last time: 'oy' in the stream shop: " in own.text) == ("dynamic_error", True)
    rig.become(None)
    rig.seen = 0
    (own,) = rig.notices_after(minutes=1)
    assert (own.get("kind"), "'cut' in the stream private: " in own.text) == ("dead-letters", True)
    rig.restart()
    rig.publish(Document("cut again", "<a", "shop"))
    assert rig.wait(days=6) == []
    (ended,) = rig.notices_after(days=1)
    assert (ended.get("kind"), "2 times" in ended.text) == ("dead-letters-ended", True)


@on_both
def test_no_other_late_document_displaces_the_advice_about_a_clock(rig):
    rig.start(streams={name: {"profile": "ubl", "clock": "document"} for name in ("bills", "credits")})
    for stream in ("shop", "bills", "credits"):
        rig.subscribe(f"{stream}/*->a FOLLOWED BY{{a = b, 1 min}} {stream}/*->b", stream)
    rig.publish(order("new", 1000))
    rig.publish(order("late"))
    assert rig.wait(minutes=1) == ["dead-letters"]
    for stream in ("bills", "credits"):
        rig.publish(Document("new", dated_invoice("A", 2), stream, at(86_400)))
        rig.publish(Document("late", dated_invoice("B", 1), stream, at(0)))
    rig.publish(order("late again"))
    (notice,) = rig.notices_after(minutes=1)
    for stream in ("bills", "credits"):
        assert f"`clock: arrival` under `streams.{stream}`" in notice.text


def test_a_filling_disk_is_told_and_a_full_one_too(rig, monkeypatch):
    rig.start()

    def leave(mebibytes):
        monkeypatch.setattr(shutil, "disk_usage", lambda _: shutil._ntuple_diskusage(8 << 30, 0, mebibytes << 20))
        rig.service.stages.publishing._free_until = 0

    leave(900)
    assert rig.wait(minutes=1) == []
    leave(800)
    assert rig.wait(minutes=1) == ["disk-filling"]
    leave(50)
    with pytest.raises(OSError, match="nearly full"):
        rig.publish(order(1))
    assert rig.wait(seconds=0) == ["disk-full"]
    leave(5000)
    assert sorted(rig.wait(minutes=10)) == ["disk-filling-ended", "disk-full-ended"]


def test_only_a_service_that_was_killed_is_told_so(rig, monkeypatch):
    rig.start()
    assert rig.wait(minutes=1) == []
    rig.restart()
    assert rig.wait(minutes=1) == []
    with monkeypatch.context() as patch:
        patch.setattr(watching.Watch, "close", lambda _: None)
        rig.restart()
    assert rig.wait(minutes=1) == ["service-interrupted"]


def test_a_look_that_outlasts_the_shutdown_is_no_sign_of_a_crash(rig):
    watch = rig.start()._maintenance._watch
    watch.close()
    rig.run(watch.look())
    assert not watched.load(rig.service.store).is_running


def test_a_feed_that_is_replaced_at_each_issue_is_told_once(rig):
    rig.start()
    told = []
    for days in (1, 1, 3, 7):
        reporter(rig).event("source-loss", "all entries changed", cause="replaced")
        told += rig.wait(minutes=1) + rig.wait(days=days)
    assert (told, rig.wait(days=1)) == (["source-loss"], ["source-loss-ended"])


def test_a_record_that_is_no_longer_set_ends_its_warning(rig):
    rig.start()
    note_records(reporter(rig, "topic"), "item", has_records=False)
    assert rig.wait(hours=1) == ["source-warning"]
    rig.stop()
    pushing(rig)
    assert rig.wait(minutes=10) == ["source-warning-ended"]


def test_delivery_that_waits_for_a_transaction_is_told(rig, monkeypatch):
    log = rig.start().log
    for seconds, expected in ((299, []), (301, ["delivery-held"]), (0, ["delivery-held-ended"])):
        monkeypatch.setattr(log, "held_seconds", lambda seconds=seconds: seconds)
        assert rig.wait(minutes=10) == expected


def test_lost_commits_are_told(rig):
    rig.start()
    rig.run(rig.service.log._rewind(0))
    (notice,) = rig.notices_after(minutes=1)
    assert (notice.get("kind"), "after number 0" in notice.text) == ("store-rewound", True)


def test_a_tenant_alone_is_told_of_its_once_per_and_its_conditions_go_with_it(rig):
    rig.start()
    rig.become("acme", cost_limit=2000)
    rig.account.register(Subscription("s", "/a", stream="shop"), Delivery(once_per="count(//b[. = ../b])"))
    rig.publish(Document("big", f"<a>{''.join(f'<b>{n}</b>' for n in range(400))}</a>", "shop"))
    reporter(rig, "@gone:feed").event("source-loss", "of a former tenant")
    (notice,) = rig.notices_after(minutes=1)
    assert (notice.get("kind"), notice.get("subscription")) == ("subscription-repeat", "s")
    assert notice.get("title") == "The alert “s” cannot recognise repeats"
    assert "'big': once_per cannot be evaluated" in notice.text
    assert rig.service.documents(stream="notices") == []
    assert [key.subject for key in rig.service.stages.publishing.conditions.all()] == ["@acme:s"]


def test_only_subscriptions_that_name_the_stream_get_these_notices(rig):
    rig.start()
    for stream in (None, "notices"):
        rig.service.register(Subscription(f"now {stream}", "/*", stream=stream))
        rig.service.register(Subscription(f"later {stream}", "/*", stream=stream), delay=timedelta(microseconds=1))
    reporter(rig).event("source-loss", "a gap")
    assert rig.wait(minutes=1) == ["source-loss"]
    rig.run(rig.service.match_waiting())
    assert [each.subscription_id for each in rig.service.notifications()] == ["now notices", "later notices"]


def test_a_notice_makes_no_old_document_late_for_a_join_of_all_streams(rig):
    rig.start()
    rig.subscribe("//order[id->a] FOLLOWED BY{a = b, 1 h} //ship[order->b]")
    shipment = Document("s", "<ship><order>1</order></ship>", "depot", order(1).timestamp + timedelta(seconds=5))
    for cause, document in enumerate((order(1), shipment)):
        reporter(rig).event("source-loss", "a gap", cause=str(cause))
        assert rig.wait(minutes=1) == ["source-loss"]
        rig.publish(document)
    assert (rig.absent(), rig.service.dead_letters()) == (["s"], [])


@on_both
def test_documents_that_bypass_once_per_after_a_crash_are_told(rig):
    def after_crash(name, *, is_bypassed):
        rig.publish(Document(name, "<a k='1'/>", "shop"))
        rig.service._maintenance._watch.close = lambda: None
        rig.crash()
        with Store(url) as store:
            store.publish([Document("repeat", "<a k='1'/>", "shop")] if is_bypassed else [], store.broker())
        rig.start()
        return "stream-warning" in rig.wait(minutes=2)

    url = rig.start().store.engine.url.render_as_string(hide_password=False)
    rig.service.register(Subscription("s", "/a", stream="shop"), Delivery(once_per="/a/@k"))
    assert rig.wait(minutes=1) == []
    assert not after_crash("first", is_bypassed=False)
    assert after_crash("second", is_bypassed=True)


def test_documents_that_bypass_once_per_while_the_service_is_down_are_told(rig):
    def restart(meanwhile=lambda: None):
        rig.stop()
        meanwhile()
        rig.start()
        return rig.wait(minutes=2)

    def without_start(publish):
        service = make(rig.folder, rig.clock, store=rig.store)
        publish(service)
        rig.run(service.close())

    def own(service, name):
        rig.run(service.publish_many([Document(name, "<a k='1'/>", "shop")]))

    def foreign():
        with Store(url) as store:
            store.publish([Document("repeat", "<a k='1'/>", "shop")], store.broker())

    url = rig.start().store.engine.url.render_as_string(hide_password=False)
    rig.service.register(Subscription("s", "/a", stream="shop"), Delivery(once_per="/a/@k"))
    assert rig.wait(minutes=1) == []
    own(rig.service, "first")
    assert restart() == []
    assert restart(lambda: without_start(lambda service: own(service, "second"))) == []
    assert restart(foreign) == ["dead-letters", "stream-warning"]


def texts(rig, kind):
    return [each.text for each in rig.notices_after(minutes=2) if each.get("kind") == kind]


@pytest.mark.parametrize(("derived", "is_dated"), [("shop", False), ("depot", False), ("shop", True)])
def test_an_undated_absence_of_a_derived_stream_is_logged_as_unchecked(rig, caplog, derived, is_dated):
    caplog.set_level("INFO", "sardonyx")
    rig.start()
    rig.subscribe(f"SELECT <order>{{$a}}</order> FROM {derived}/order[id->a] PUBLISH clean", "copy")
    rig.subscribe(UNSHIPPED.replace(f"{derived}/", "clean/"))
    rig.publish(order(1)) if is_dated else send(rig, order(1))
    rig.idle(150 if is_dated else 90)  # a stated time also waits for lateness
    assert len(rig.told()) == 1
    levels = [record.levelname for record in caplog.records if "derived documents are not" in record.getMessage()]
    assert (levels, texts(rig, "subscription-warning")) == (["INFO"] * (not is_dated), [])


@pytest.mark.parametrize("has_failed", [True, False])
def test_a_stream_that_only_a_backlog_names_is_told(rig, has_failed):
    start(rig, feed := Feed(rig, "mixed"))
    rig.subscribe()
    feed.poll()
    send(rig, order(1))
    feed.is_up = not has_failed
    feed.poll()
    feed.is_up, feed.other_streams = True, ("depot",)
    feed.poll(Message("<ship><order>1</order></ship>", stream="depot"))
    assert ["documents of the stream depot" in each for each in texts(rig, "source-warning")] == [True] * has_failed


def test_other_content_under_the_id_of_a_deleted_document_joins_without_a_warning(rig):
    rig.start()
    rig.subscribe()
    rig.publish(first := order(1))
    with rig.service.store.writing() as connection:
        connection.execute(tables.document.delete())
    rig.publish(Document(first.document_id, order(2).payload, first.stream, first.timestamp))
    rig.run(rig.service.stages.joins.report_warnings())
    assert texts(rig, "stream-warning") == []
    rig.idle(200)
    assert len({each.notification_id for each in rig.told()}) == 2


def test_the_owner_is_told_of_a_join_that_a_hot_key_slows(rig):
    rig.start()
    rig.subscribe("/l[@k->a][@v->x] FOLLOWED BY{a = b WHERE ends-with(y, x), 1 h} /r[@k->b][@v->y]")
    began = rig.clock.now() - timedelta(seconds=1)
    payloads = [f"<{side} k='A' v='{side}{n}'/>" for side, count in (("l", 400), ("r", 40)) for n in range(count)]
    rig.publish(*(Document(f"{n}", xml, "shop", began + timedelta(milliseconds=n)) for n, xml in enumerate(payloads)))
    rig.run(rig.service.stages.joins.report_warnings())
    (text,) = texts(rig, "subscription-hot-key")
    assert "Add an equality to the key" in text
