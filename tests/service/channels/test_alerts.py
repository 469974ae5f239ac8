"""What a mail says of an alert: its validity, lines, languages and link."""

from __future__ import annotations

import asyncio
import re
from xml.sax.saxutils import escape

import pytest

from sardonyx import Document, Subscription
from sardonyx.errors import DocumentError
from sardonyx.profiles import Profile
from sardonyx.profiles.prose import laid_out
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery
from tests.service.conftest import soon
from tests.support import formats
from tests.support.feeds import atom

CAP = "urn:oasis:names:tc:emergency:cap:1.2"
PAST, FUTURE = "2012-08-30T12:00:00-06:00", "2999-01-02T03:04:00+00:00"


def info(**fields):
    return "<info>" + "".join(f"<{name}>{escape(text)}</{name}>" for name, text in fields.items()) + "</info>"


def alert(*contents):
    return f"<alert xmlns='{CAP}'><identifier>a</identifier>{''.join(contents)}</alert>"


@pytest.fixture
def mailed(opened, mailbox):
    """Subject and text of the mail for each payload, without the name of the subscription."""

    async def run(payloads, profile, more):
        channels = {"mail": {"url": mailbox.url(), "message_bytes": more.pop("message_bytes", None)}}
        async with opened(channels=channels, streams={"s": {"profile": profile}}, **more) as service:
            await endpoints.put(service, "ana", channel="mail", recipient="ana@example.org")
            service.register(Subscription("all", "/*", stream="s"), Delivery(endpoint="ana"))
            for number, payload in enumerate(payloads):
                await service.publish(Document(str(number), payload, "s"))
                await soon(lambda number=number: len(mailbox.mails) > number)
        return [
            (mail["Subject"], re.sub(r"\n\nSubscription: all(\nOpen the alert: \S+)?$", "", mail.text))
            for mail in mailbox.mails
        ]

    return lambda *payloads, profile="cap", **more: asyncio.run(run(payloads, profile, more))


def test_a_mail_says_whether_the_alert_has_expired(mailed):
    old, new = (
        info(event="Hail", expires=each, description="Stay in.", web="https://a.test") for each in (PAST, FUTURE)
    )
    assert mailed(alert(old), alert(new), alert(old, new), alert("<msgType>Cancel</msgType>", old)) == [
        ("Expired: Hail", "Expired 30 August 2012, 18:00 UTC\nStay in.\n\nhttps://a.test"),
        ("Hail", "Expires 2 January 2999, 03:04 UTC\nStay in.\n\nhttps://a.test"),
        ("Hail", "Expires 2 January 2999, 03:04 UTC\nStay in.\n\nhttps://a.test"),
        ("Cancelled: Hail", "Stay in.\n\nhttps://a.test"),
    ]


def test_a_bare_cancellation_names_the_alert_that_it_ends(mailed):
    hail = formats.alert("a").replace("</alert>", f"{info(headline='Hail at the lake')}</alert>")
    _, known, unknown = mailed(hail, formats.cancel("c", "a"), formats.cancel("d", "unknown"))
    assert (known[0], known[1].partition("\n")[0]) == ("Cancellation of a", "Cancelled: Hail at the lake")
    assert "Cancelled:" not in unknown[1]


def test_an_entry_of_an_index_has_its_expiry_and_bullets(mailed):
    entry = (
        "<id>1</id><title>Gale</title><link href='https://a.test/1'/>"
        f"<summary>Gale. * WINDS...West. * TIMING...Tonight.</summary><expires xmlns='{CAP}'>{PAST}</expires>"
    )
    text = "Expired 30 August 2012, 18:00 UTC\nGale.\n* WINDS...West.\n* TIMING...Tonight.\n\nhttps://a.test/1"
    assert mailed(atom(entry), profile="atom") == [("Expired: Gale", text)]


@pytest.mark.parametrize(
    ("settings", "base"),
    [({"port": 8123}, "http://127.0.0.1:8123"), ({"public_url": "https://a.test/x"}, "https://a.test/x")],
)
def test_an_alert_without_a_link_leads_to_its_page(mailed, settings, base):
    payload = alert(info(event="Fire", description="LEVEL: Watch<br />SIZE: 2 ha", instruction="Leave:\n* now"))
    assert mailed(payload, **settings) == [("Fire", f"LEVEL: Watch\nSIZE: 2 ha\nLeave:\n* now\n\n{base}/documents/1")]


@pytest.mark.parametrize("message_bytes", [400, None])
def test_a_shortened_alert_keeps_what_to_do(mailed, message_bytes):
    flood = info(event="Flood", expires=FUTURE, description="The river rises. " * 3000, instruction="Leave:\n* now")
    fire = info(event="Fire", expires=FUTURE, description="Smoke is near.", instruction="Close windows.")
    (_, one), (_, both) = mailed(alert(flood), alert(flood, fire), message_bytes=message_bytes)
    start = r"Expires 2 January 2999, 03:04 UTC\nThe river rises[^\n]*…\nLeave:\n\* now\n"
    assert re.fullmatch(rf"{start}\nhttp\S+\n.*\(shortened\)\s*", one, re.DOTALL)
    assert re.match(rf"{start}Fire\nClose windows\.\n\nhttp", both)


def test_the_log_says_why_a_mail_has_no_title(mailed, monkeypatch, caplog):
    def unreadable(*_):
        raise DocumentError("it is too deep")

    monkeypatch.setattr("sardonyx.service.delivery.facts.document_area", unreadable)
    mails = mailed(*(alert(info(event=each)) for each in "ABC"))
    assert all(subject.startswith("all: ") for subject, _ in mails)
    said = [each for each in caplog.messages if "its title and text cannot be read: it is too deep" in each]
    assert [each.split(":")[0] for each in said] == ["'0' in 's'", "'1' in 's'"]


def test_languages_have_headings(mailed):
    blocks = (
        info(event="Flood", description="Go uphill."),
        info(language="es-US", event="Crecida", description="Suba.", web="https://a.test"),
        info(language="en-us", event="Mud", description="Go uphill."),
    )
    assert mailed(alert(*blocks), alert(*blocks[::2], info(web="https://a.test"))) == [
        ("Flood", "[en-US]\nGo uphill.\nMud\n\n[es-US]\nCrecida\nSuba.\n\nhttps://a.test"),
        ("Flood", "Go uphill.\nMud\n\nhttps://a.test"),
    ]


def test_unescaped_text_adds_no_header_or_markup(mailed, mailbox):
    text = "<br>Bcc: eve@example.org<br>Content-Type: text/html<br><br>&lt;b&gt;x<script>y()</script>"
    hostile = alert(info(event="A", description=text), info(language="x\nBcc: eve@example.org", event="B"))
    _, (_, body) = mailed(alert(info(event="A")), hostile)
    usual, mail = mailbox.mails
    assert (mail.keys(), mail.recipients) == (usual.keys(), ["ana@example.org"])
    assert [part.get_content_type() for part in mail.iter_parts()] == ["text/plain", "text/html"]
    assert re.match(r"\[en-US]\nBcc: eve@example.org\nContent-Type: text/html\n<b>x\n\n\[x Bcc: .*]\nB\n", body)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("\n    One\r\n    * two\n\n\n\n    three  \n  ", "One\n* two\n\nthree"),
        ("Sight <50 m, gusts >90 km/h; <Place> &amp; 2 * 3", "Sight <50 m, gusts >90 km/h; <Place> &amp; 2 * 3"),
        ("One<BR>two<br/>\nthree\nfour &amp; <b\nclass='x'>five</b>", "One\ntwo\nthree\nfour & five"),
        (
            "<p>See <a target='x' href='https://a.test/?a=1&amp;b=2'>the map</a></p>",
            "See the map (https://a.test/?a=1&b=2)",
        ),
    ],
)
def test_text_keeps_its_lines_and_loses_only_html(text, shown):
    assert laid_out(text) == shown


def test_a_summary_stays_on_one_line():
    facts = Profile.load("cap").facts(alert(info(description="One\ntwo")))
    assert (facts.summary, facts.paragraphs) == (("One two",), ("One\ntwo",))
