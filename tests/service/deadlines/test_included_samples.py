"""The samples that a join includes, beside timestamps, other owners and their removal."""

from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Subscription
from sardonyx.service.console.listing.upload import _rebuild_joins
from sardonyx.store import samples
from tests.service.deadlines.conftest import UNSHIPPED, for_both_owners, order, ship
from tests.service.deadlines.samples import become, finish_replay, upload


def include(rig):
    rig.account.register(Subscription("watch", UNSHIPPED, "xscl"), replay=True, with_samples=True)


def start_replay(rig):
    """Take steps until the replay has read the samples."""
    rebuilds = rig.service.stages.joins._rebuilds
    while not any(replay.last_arrival for replay, _ in rebuilds._running.values()):
        assert rig.service.stages.joins.rebuild()


@for_both_owners
@pytest.mark.parametrize("proceed", [finish_replay, start_replay])
def test_samples_make_no_document_with_a_timestamp_late(rig, stepwise, tenant, proceed):
    rig.start()
    become(rig, tenant)
    upload(rig, order("sample"))
    include(rig)
    proceed(rig)
    start = rig.clock.now() - timedelta(hours=6)
    for seconds, document in ((0, order("never")), (1, order("sent")), (5, ship("sent", 0)), (200, order("last"))):
        rig.publish(replace(document, timestamp=start + timedelta(seconds=seconds)))
        finish_replay(rig)
    rig.idle(150)
    names = sorted(name.partition("~")[0] for name in rig.absent())
    assert (names, rig.account.dead_letters()) == (["olast", "onever", "osample"], [])


def test_timestamps_in_another_stream_leave_the_samples_included(rig):
    rig.start()
    upload(rig, order("sample"))
    include(rig)
    rig.publish(replace(order("elsewhere"), stream="other"))
    finish_replay(rig)
    assert rig.account.pending("watch", 0).open == 1


def test_a_sample_that_is_removed_during_the_replay_does_not_count(rig, stepwise):
    rig.start()
    upload(rig, order("sample"))
    include(rig)
    start_replay(rig)
    samples.remove(rig.account.store, rig.account.scope, before_delete=_rebuild_joins)
    finish_replay(rig)
    assert rig.account.pending("watch", 0).open == 0


def test_the_operator_neither_tries_nor_includes_the_samples_of_a_tenant(rig):
    rig.start()
    become(rig, "acme")
    upload(rig, order("both"), order("theirs"))
    rig.become(None)
    upload(rig, order("both"))
    assert rig.account.backtest(Subscription("draft", UNSHIPPED, "xscl")).samples == 1
    include(rig)
    finish_replay(rig)
    assert rig.account.pending("watch", 0).open == 1
