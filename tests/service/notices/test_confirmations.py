"""A confirmation mail that fails is retried within its limits, and its owner is told."""

from datetime import timedelta

import pytest

from sardonyx.service import maintenance
from sardonyx.service.accounts import consent, endpoints
from tests.service.channels.conftest import mailbox

__all__ = ["mailbox"]


@pytest.fixture
def retry(rig, mailbox, monkeypatch):
    """Starts the service. Lets time pass, runs the service's own job, and returns the new notices."""
    jobs, repeat = [], maintenance._every

    async def every(seconds, name, work, **options):
        if name == "retrying confirmation requests":
            jobs.append(work)
        else:
            await repeat(seconds, name, work, **options)

    def after(**time):
        rig.run(rig.service.report_conditions())
        rig.clock.move(timedelta(**time))
        rig.run(jobs[-1]())
        return rig.notices_after(seconds=0)

    monkeypatch.setattr(maintenance, "_every", every)
    rig.start(**settings(mailbox))
    return after


def settings(mailbox):
    return {"channels": {"mail": {"url": mailbox.url(), "confirm_all": True}}}


def add(rig, recipient="ana@example.org"):
    return rig.run(endpoints.put(rig.account, "ana", channel="mail", recipient=recipient))


def test_a_failed_request_is_retried_after_a_restart_and_told(rig, mailbox, retry):
    mailbox.refuse_recipient = lambda _: "451 4.3.0 try again later"
    assert add(rig).confirmation == "unsent"
    assert retry(seconds=10) == []
    assert len(rig.account.attempts("ana")) == 1
    assert [each for _ in range(5) for each in retry(minutes=10)] == []
    assert len(rig.account.attempts("ana")) == 6
    told = retry(minutes=10) + retry(minutes=1)
    assert [each.get("kind") for each in told] == ["endpoint-failing", "endpoint-unreachable"]
    assert "confirmation link was not delivered: SMTP 451" in told[1].text
    rig.stop()
    rig.start(**settings(mailbox))
    mailbox.refuse_recipient = lambda _: None
    assert [each.get("title") for each in retry(minutes=10) + retry(hours=1)] == ["ana@example.org no longer fails"]
    state = rig.account.endpoint("ana")
    assert (state.confirmation, state.attempts, state.due_at, len(mailbox.mails)) == ("pending", 0, None, 1)


def test_retries_that_may_have_arrived_keep_to_the_limit(rig, mailbox, retry):
    mailbox.refuse_mail = lambda _: "554 5.7.1 looks like spam"
    add(rig)
    told = [each for _ in range(6) for each in retry(hours=1)]
    assert len(rig.account.attempts("ana")) == consent._PER_TENANT
    assert [each.get("kind") for each in told] == ["endpoint-failing", "endpoint-unreachable"]


def test_a_mistyped_address_is_told_and_so_is_its_removal(rig, mailbox, retry):
    mailbox.refuse_recipient = lambda address: "550 5.1.1 no such user" if "typo" in address else None
    assert add(rig, "typo@example.org").paused_at is not None
    told = retry(minutes=1)
    assert [each.get("kind") for each in told] == ["endpoint-paused", "endpoint-unreachable"]
    assert (retry(days=1), len(rig.account.attempts("ana"))) == ([], 1)
    rig.run(endpoints.remove(rig.account, "ana"))
    assert [each.get("title") for each in retry(minutes=10)] == ["typo@example.org is removed"]
    add(rig, "typo@example.org")
    corrected = add(rig)
    assert (corrected.confirmation, corrected.paused_at) == ("pending", None)
