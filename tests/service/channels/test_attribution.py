"""A refusal is never taken for a delivery, and a passing failure never for a dead recipient."""

from __future__ import annotations

import asyncio

import pytest

from sardonyx.service.connectors.apprise.channel import Shipment
from sardonyx.service.connectors.apprise.outcomes import Fault
from tests.service.channels.services import NTFY, channel, send
from tests.support.servers.smtp import mail_server

VONAGE = "vonage://key:secret@12025550123/12025550124"
SMS_SENT = {"messages": [{"status": "0"}]}
SMS_REFUSED = {"messages": [{"status": "9", "error-text": "No credit"}]}


@pytest.mark.parametrize(
    ("url", "refused", "accepted", "reason"),
    [
        ("dingtalk://abcdefgh/", {"errcode": 130101, "errmsg": "too fast"}, {"errcode": 0}, "130101 too fast"),
        ("wecombot://key", {"errcode": 45009, "errmsg": "too fast"}, {"errcode": 0, "errmsg": "ok"}, "45009 too fast"),
        (VONAGE, SMS_REFUSED, SMS_SENT, "9 No credit"),
        (
            "clicksend://user:pass@12025550123",
            {"response_code": "SUCCESS", "data": {"messages": [{"status": "INSUFFICIENT_CREDIT"}]}},
            {"response_code": "SUCCESS", "data": {"messages": [{"status": "SUCCESS"}]}},
            "INSUFFICIENT_CREDIT",
        ),
        (
            "smtp2go://alerts@example.org/apikey/ana@example.org",
            {"data": {"succeeded": 0, "failed": 1, "failures": ["The sender is not verified"]}},
            {"data": {"succeeded": 1, "failed": 0, "failures": []}},
            "The sender is not verified",
        ),
    ],
)
def test_a_refusal_with_status_200_is_a_failure_and_the_message_is_sent_again(vendor, url, refused, accepted, reason):
    vendor.respond = lambda texts: (200, refused if len(vendor.requests) == 1 else accepted, {})
    through, shipment = channel(url), Shipment()
    first, second = (asyncio.run(send(through, shipment=shipment, is_urgent=True)) for _ in range(2))
    assert (first.is_accepted, first.text, first.fault) == (False, f"the service refused: {reason}", Fault.UNKNOWN)
    assert (second.is_accepted, len(vendor.requests)) == (True, 2)


def test_a_refusal_with_status_200_is_retried_only_for_its_target(vendor):
    vendor.respond = lambda texts: (200, SMS_REFUSED if len(vendor.requests) == 1 else SMS_SENT, {})
    both, shipment = channel(f"{VONAGE}/12025550125"), Shipment()
    first, second = (asyncio.run(send(both, shipment=shipment, is_urgent=True)) for _ in range(2))
    assert (first.text, second.is_accepted) == ("the service refused: 9 No credit", True)
    assert vendor.requests[2:] == vendor.requests[:1]


@pytest.mark.parametrize(
    ("before", "after", "fault", "is_channel_fault"),
    [
        (503, 404, Fault.NOT_FOUND, True),  # a proxy's 404 during a restart
        (503, 500, Fault.UNKNOWN, True),  # the channel recovers from an outage, which may have lasted for days
        (429, 429, Fault.UNKNOWN, True),  # the backlog after an outage exceeds the rate limit
        (404, 404, Fault.RECIPIENT, False),
        (403, 403, Fault.UNKNOWN, False),
    ],
)
def test_a_recipient_is_blamed_only_for_the_same_failure_twice(vendor, before, after, fault, is_channel_fault):
    statuses = iter((before, 200, after))
    vendor.respond = lambda texts: (next(statuses), {}, {})
    through, shipment = channel(NTFY), Shipment()

    async def run():
        await send(through, "ana", shipment=shipment, is_urgent=True)
        assert (await send(through, "bo", is_urgent=True)).is_accepted
        return await send(through, "ana", shipment=shipment, is_urgent=True)

    outcome = asyncio.run(run())
    assert (outcome.fault, outcome.is_channel_fault) == (fault, is_channel_fault)


@pytest.mark.parametrize(
    ("reply", "fault"),
    [
        ("550 5.2.1 This user is receiving mail at a rate that is too high", Fault.UNKNOWN),
        ("550 Mailbox unavailable: over quota", Fault.UNKNOWN),
        ("550 Mailbox unavailable: mail send limit exceeded", Fault.UNKNOWN),
        ("550 5.2.1 This account is disabled", Fault.RECIPIENT),
        ("550 5.1.1 <rate@example.org>: User unknown", Fault.RECIPIENT),
    ],
)
def test_a_busy_or_full_mailbox_is_not_gone(mailbox, reply, fault):
    mailbox.refuse_recipient = lambda address: reply
    assert asyncio.run(send(channel(mailbox.url()), "ana@example.org", is_urgent=True)).fault is fault


def test_a_permanent_refusal_can_give_a_mail_up_unless_it_names_a_quota(mailbox):
    verdicts = {
        "554 5.2.0 STOREDRV.Submission.Exception:SubmissionQuotaExceededException": "retry",
        "550 5.4.5 Daily user sending limit exceeded": "retry",
        "554 5.7.1 Spam protection: at most 100 messages per hour": "retry",
        "550 5.7.1 Too many messages from this sender, spam is suspected": "retry",
        "550 5.7.0 Account limit reached": "retry",
        "554 Not now, try again later": "retry",
        "554 Transaction failed": "refused",
        "550 5.7.1 Rejected by a rule of the organisation": "refused",
        "550 Spam score exceeds the limit": "refused",
        "451 4.7.1 The spam filter is unavailable": "retry",
        "552 5.3.4 Fixed limit exceeded": "refused",
        "552 Message size exceeds the limit": "refused",
        "554 5.6.0 Malformed": "refused",
        "554 5.7.1 <quota@example.org>: rejected as spam": "refused",
        "550 5.1.1 No such user": "gone",
    }
    mail, found = channel(mailbox.url()), {}
    for reply in verdicts:
        mailbox.refuse_mail = lambda _, reply=reply: reply
        found[reply] = asyncio.run(send(mail, "ana@example.org", is_urgent=True)).verdict
    assert found == verdicts


@pytest.mark.parametrize("lacking", ["PLAIN", "LOGIN"])
def test_a_password_may_have_any_characters(lacking, monkeypatch):
    monkeypatch.setattr("socket.getfqdn", lambda name="": "client.example.org")  # for EHLO, smtplib would ask DNS
    monkeypatch.setenv("PASSWORD", password := "§ü 密:/@%41")
    with mail_server(auth_exclude_mechanism=[lacking], enable_SMTPUTF8=True) as server:
        mail = channel(server.url("j%C3%BCrgen:${PASSWORD}@"))
        assert asyncio.run(send(mail, "ana@example.org", is_urgent=True)).is_accepted
        assert server.logins == [("jürgen", password)]
        refusal = asyncio.run(send(channel(server.url("ana:wrong%C3%BC@")), "ana@example.org", is_urgent=True))
    assert (refusal.verdict, refusal.status, refusal.text) == ("retry", 535, "5.7.8 *** is refused")


def test_a_copy_is_sent_once_however_often_the_recipient_is_refused(mailbox):
    replies = ["450 4.2.0 Greylisted", "421 4.3.2 Shutting down", None]
    mailbox.refuse_recipient = lambda address: replies.pop(0) if address == "ana@example.org" else None
    mail, shipment = channel(f"{mailbox.url()}&bcc=archive@example.org"), Shipment()
    outcomes = [asyncio.run(send(mail, "ana@example.org", shipment=shipment, is_urgent=True)) for _ in range(3)]
    assert [each.status for each in outcomes] == [450, 421, 250]
    assert [each.recipients for each in mailbox.mails] == [["ana@example.org", "archive@example.org"]]
