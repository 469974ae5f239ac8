"""A mail has a sender's name and an HTML part, to which a document adds only text."""

import asyncio
from datetime import timedelta
from html.parser import HTMLParser

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.connectors.apprise.messages import Item, compose
from sardonyx.service.connectors.apprise.settings import AppriseSettings
from sardonyx.store import Delivery
from tests.service.channels.alerts import alert, settings, subscribe  # noqa: F401
from tests.service.conftest import soon
from tests.support.feeds import item, rss

MARKUP = "</title><script>x()</script><img src=x onerror=y()><a href='javascript:z()'>\"&lt;"


class Page(HTMLParser):
    def __init__(self, html):
        super().__init__()
        self.tags, self.links, self.text = [], [], ""
        self.feed(html)

    def handle_starttag(self, tag, attrs):
        self.tags.append((tag, [name for name, _ in attrs]))
        self.links += [value for name, value in attrs if name == "href"]

    def handle_data(self, data):
        self.text += data


def mail_of(mailbox, items, options="", **fields):
    channel = Channel("mail", AppriseSettings(url=mailbox.url() + options, **fields))
    (title, body, html), _ = compose(items, channel.layout("ana@example.org"))
    assert asyncio.run(channel.send("ana@example.org", title, body, {}, html=html)).is_accepted
    assert mailbox.mails[-1].text == body
    return mailbox.mails[-1]


@pytest.mark.parametrize("count", [1, 2])
def test_a_document_adds_no_markup_or_script_address(mailbox, count):
    def page(text, link):
        items = [Item(text, text, link, text, str(number), fields=((text, text),)) for number in range(count)]
        return Page(mail_of(mailbox, items).html)

    link = "https://example.org/'onclick='x()&amp;"
    usual, hostile = page("Storm", "https://example.org/"), page(MARKUP, link)
    assert (hostile.tags, set(hostile.links)) == (usual.tags, {link})
    assert hostile.text.count(MARKUP) == usual.text.count("Storm")
    assert page("Storm", "javascript:x()").links == []


def test_a_mail_shows_the_passage_that_matched(opened, settings, mailbox):  # noqa: F811
    async def run():
        async with opened(**settings) as service:
            await subscribe(service, "mail", "ana@example.org", "//cap:info[sx:search(*, 'zurich -snow')]")
            await service.publish(alert("a", "Hail", f"{'Wind 😀. ' * 4000}Hail & ice in Zürich today. {'Go. ' * 99}"))
            await soon(lambda: mailbox.mails)
            await service.publish(alert("b", "Zürich", f"{'Wind 😀. ' * 40}Hail & ice in Zürich today."))
            await soon(lambda: len(mailbox.mails) == 2)

    asyncio.run(run())
    for mail in mailbox.mails:
        line = mail.text.partition("\n")[0]
        assert line.startswith("Matched: … ")
        assert "Hail & ice in Zürich today." in line
    assert 'Hail &amp; ice in <b class="hit">Zürich</b> today.</blockquote>' in mailbox.mails[1].html


@pytest.mark.parametrize("delay", [None, timedelta(microseconds=1)])
def test_several_articles_are_short_and_show_the_words_of_every_alert(opened, settings, mailbox, delay):  # noqa: F811
    settings["streams"]["news"] = {"profile": "rss"}
    long = f"A zebra. {'Grass. ' * 200}Its stripes. {'Sand. ' * 200}The end."
    entries = [
        item("1", "Savanna", "https://example.org/1", f"<description>{long}</description>"),
        "<item><description>Only a zebra</description></item>",
        item("3", "Without a link", "", f"<description>A zebra. {'Dust. ' * 200}All of it.</description>"),
    ]

    async def run():
        async with opened(**settings) as service:
            await endpoints.put(service, "ana", channel="mail", recipient="ana@example.org")
            for word in ("zebra", "stripes"):
                service.register(Subscription(word, f"//item[sx:search(*, '{word}')]"), Delivery(endpoint="ana"), delay)
            assert service.subscription_count() == 2
            await service.publish_many([Document(str(at), rss(each), "news") for at, each in enumerate(entries)])
            await service.match_waiting()
            await soon(lambda: mailbox.mails)

    asyncio.run(run())
    (mail,) = mailbox.mails
    assert [mail.text.count(each) for each in ("The end.", "(shortened)", "Only a zebra", "All of it.")] == [0, 1, 1, 1]
    assert 'A <b class="hit">zebra</b>. Grass.' in mail.html
    assert 'Its <b class="hit">stripes</b>' in mail.html


def test_the_passage_may_lie_outside_the_summary(opened, settings, mailbox):  # noqa: F811
    settings["streams"]["news"] = {"profile": "rss"}
    content = f"<![CDATA[<p>{'Grass. ' * 9000}</p><p>One <i>zebra</i> &lt;3</p>]]>"
    fields = (
        f"<description>Hot.</description><encoded xmlns='http://purl.org/rss/1.0/modules/content/'>{content}</encoded>"
    )
    entries = [
        rss(item("1", "Savanna", "https://example.org/1", fields), title="Zebra Times"),
        "<feed xmlns='http://www.w3.org/2005/Atom'><entry><title>Zoo</title><category term='Zebra'/></entry></feed>",
    ]

    async def run():
        async with opened(**settings) as service:
            await endpoints.put(service, "ana", channel="mail", recipient="ana@example.org")
            service.register(Subscription("s", "sx:search(//item | //@term, 'zebra')"), Delivery(endpoint="ana"))
            await service.publish_many([Document(str(at), each, "news") for at, each in enumerate(entries)])
            await soon(lambda: mailbox.mails)

    asyncio.run(run())
    (mail,) = mailbox.mails
    assert '>One <b class="hit">zebra</b> &lt;3</blockquote>' in mail.html
    assert "Zoo\nMatched: Zebra\n" in mail.text


def test_the_senders_name_and_mail_without_html(mailbox):
    def name(mail):
        return mail["From"].addresses[0].display_name

    assert name(mail_of(mailbox, [Item("Storm", "Go.")], sender_name="Wetter, Zürich")) == "Wetter, Zürich"
    mail = mail_of(mailbox, [Item("Storm", "Go.")], "&name=Desk&format=text")
    assert (name(mail), mail.html) == ("Desk", None)
    assert mail_of(mailbox, [Item("Storm", "word " * 1500 + "end")], message_bytes=10_000).text.endswith("end")
    with pytest.raises(Exception, match="sender_name"):
        mail_of(mailbox, [Item("Storm")], sender_name="A\r\nBcc: eve@example.org")
