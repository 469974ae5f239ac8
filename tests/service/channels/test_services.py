"""What reaches each service is within its limits, in any script, and has every link intact."""

from __future__ import annotations

import asyncio
import html
import logging
import re

import pytest

from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.connectors.apprise.messages import Item, compose
from sardonyx.service.contracts import ChannelSettings
from tests.service.channels.services import DISCORD, SERVICES, SLACK, utf8

SENTENCES = {
    "escapes": "At 14:05:00 R&D says a_b > c & d < e (see x.y-z)! ",
    "Cyrillic": "Річка вийде з берегів сьогодні ввечері. ",
    "Greek": "Το ποτάμι θα υπερχειλίσει απόψε. ",
    "Hindi": "नदी का जलस्तर आज शाम बढ़ेगा। ",
    "Thai": "ระดับน้ำในแม่น้ำจะสูงขึ้นคืนนี้ ",
    "CJK": "今晚河水将会上涨。",
    "emoji": "🌊⛈️👩‍🚒 ",
}


SHOWS_HTML = re.compile("Flock|Mailgun|Pushover HTML|Ryver|Slack.*|Telegram")


def deliver(channel, items, recipient=None, footer=""):
    """Send all items; yields those of each message."""
    while items:
        (title, body, _), count = compose(items, channel.layout(recipient), footer)
        outcome = asyncio.run(channel.send(recipient, title, body, {}, is_urgent=True))
        assert outcome.is_accepted, outcome
        yield items[:count]
        items = items[count:]


def shown(service, texts):
    """The text of a request, without the escapes that the service is documented to remove."""
    text = "\n".join(texts)
    if service == "Telegram Markdown":
        return re.sub(r"\\(.)", r"\1", text)
    return html.unescape(text) if SHOWS_HTML.fullmatch(service) else text


@pytest.mark.parametrize("service", SERVICES)
def test_messages_fit_their_service_in_every_script(vendor, service):
    url, length, limit = SERVICES[service]
    accepted = "ok" if "Slack" in service else {"ok": True, "success": True, "code": 200, "errcode": 0}
    vendor.respond = lambda texts: (200, accepted, {})
    channel = Channel("c", ChannelSettings(url=url))
    for sentence in SENTENCES.values():
        text = (sentence * 3000)[: min(limit, 20_000) + 100]
        items = [
            Item(sentence * 8, text, f"https://example.org/a-b_c?n={number}&copy=1", "s", str(number))
            for number in range(3)
        ]
        for covered in (items[:1], items[1:]):
            for sent in deliver(channel, covered):
                (texts,) = vendor.requests
                vendor.requests.clear()
                assert max(map(length, texts)) <= limit
                visible = shown(service, texts)
                assert sentence[0] in visible
                assert "(shortened)" in visible or text.strip() in visible
                assert limit <= 160 or all(item.link in visible for item in sent)


@pytest.mark.parametrize("service", ["Slack", "Discord", "ntfy", "Teams"])
def test_no_notification_of_a_large_digest_lies_beyond_the_limit(vendor, service):
    url, _, limit = SERVICES[service]
    items = [Item(SENTENCES["Greek"] * 3, "Text", f"https://example.org/{n}/view", "s", str(n)) for n in range(100)]
    assert len(list(deliver(Channel("c", ChannelSettings(url=url)), items))) > 1
    visible = " ".join(text[:limit] for texts in vendor.requests for text in texts)
    assert re.findall(r"example.org/(\d+)/view", visible) == [str(number) for number in range(100)]


@pytest.mark.parametrize("options", ["", "?format=html"])
def test_a_matrix_event_stays_within_64_kib(vendor, options):
    session = {"access_token": "token", "user_id": "@u:example.org", "room_id": "!room:example.org"}
    vendor.respond = lambda texts: (200, session, {})
    channel = Channel("c", ChannelSettings(url=f"matrix://token@matrix.example.org/!room:example.org{options}"))
    for text in ("Stay inside.", SENTENCES["emoji"] * 2500):
        assert list(deliver(channel, [Item("Storm", text)]))
        (event,) = (texts for texts in vendor.requests if "m.text" in texts)
        vendor.requests.clear()
        assert text[:1000] in "".join(event)
        assert utf8("".join(event)) < 65_536


def test_a_service_that_counts_characters_gets_as_much_hindi_as_english(vendor):
    text = (SENTENCES["Hindi"] * 60).strip()
    assert list(deliver(Channel("c", ChannelSettings(url=DISCORD)), [Item("बाढ़", text)]))
    assert vendor.requests == [[f"बाढ़\r\n{text}"]]


@pytest.mark.parametrize("service", ["Teams", "Rocket.Chat", "Webex", "Google Chat", "Slack Markdown"])
def test_markdown_services_get_no_backslashes_and_no_lists(vendor, service):
    item = Item("Frost", "max_speed (km/h)!\n14. May\n- 5 degrees", "HTTP://[::1]:8080/a_b")
    assert list(deliver(Channel("c", ChannelSettings(url=SERVICES[service][0])), [item]))
    assert "max_speed (km/h)!\n\u200b14. May\n\u200b- 5 degrees\n\nHTTP://[::1]:8080/a_b" in "".join(vendor.requests[0])


def test_slacks_header_is_not_cut_by_its_escapes(vendor):
    title = "R&D " * 30 + "end"
    assert list(deliver(Channel("c", ChannelSettings(url=f"{SLACK}?blocks=yes")), [Item(title, "Text")]))
    header, section = (text for text in vendor.requests[0] if text.startswith("R&amp;D"))
    assert header.endswith("…")
    assert html.unescape(section) == f"{title}\n\nText"


@pytest.mark.parametrize("script", SENTENCES)
def test_a_mail_has_its_whole_subject_and_text_in_short_lines(mailbox, script):
    title, text = (SENTENCES[script] * 30)[:150].strip(), (SENTENCES[script] * 3000)[:19_000].strip()
    assert list(deliver(Channel("c", ChannelSettings(url=mailbox.url())), [Item(title, text)], "ana@example.org"))
    (mail,) = mailbox.mails
    assert (mail["Subject"], mail.text) == (title, text)
    assert max(map(len, mail.raw.splitlines())) <= 998


@pytest.mark.parametrize("script", SENTENCES)
def test_a_mail_fits_message_bytes_as_it_is_encoded(mailbox, script):
    channel = Channel("c", ChannelSettings(url=mailbox.url(), message_bytes=8000))
    assert list(deliver(channel, [Item("Storm", (SENTENCES[script] * 3000)[:19_000])], "ana@example.org"))
    (mail,) = mailbox.mails
    assert 6000 < len(mail.raw.partition(b"\r\n\r\n")[2]) <= 8000
    assert "(shortened)" in mail.text


def test_a_message_without_room_for_its_notification_is_not_sent(vendor):
    channel = Channel("c", ChannelSettings(url=SERVICES["Twilio"][0]))
    (title, body, _), _ = compose(
        [Item("Storm")], channel.layout(None), f"Unsubscribe: https://example.org/{'x' * 125}"
    )
    outcome = asyncio.run(channel.send(None, title, body, {}))
    assert (outcome.status, outcome.is_unsent, vendor.requests) == (None, True, [])
    assert "raise message_bytes" in outcome.text


def test_settings_that_would_lose_text_are_overruled_with_a_warning(vendor, caplog):
    caplog.set_level(logging.WARNING)
    channel = Channel("c", ChannelSettings(url=f"{SLACK}?overflow=truncate", message_bytes=30_000))
    assert list(deliver(channel, [Item("Storm", "word " * 4000)]))
    assert 7000 < max(map(len, vendor.requests[0])) <= 8000
    assert "channels.c.message_bytes is lowered to 7900" in caplog.text
    assert "overflow= is ignored" in caplog.text
