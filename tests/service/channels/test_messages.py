"""Messages fit their channel, leave out no notification, and hold no markup."""

from __future__ import annotations

import re

import markdown
import pytest
from hypothesis import given
from hypothesis import strategies as st

from sardonyx.service.connectors.apprise.messages import Item, Layout, compose
from sardonyx.service.delivery.text import inert, plain, readable

MARKUP = [
    *("*", "**", "_", "__", "`", "```", "~~", "||", "\\", "# ", "> ", "\n", "\n\n", " ", "a", "===", "---", "&lt;"),
    *("[a]", "(b)", "![a](", ")", "[a]: ", "<b>", "<", ">", "https://example.org/", "@all", "<!channel>", "<@1>"),
]


@given(st.lists(st.sampled_from(MARKUP), max_size=12).map("".join))
def test_markdown_finds_nothing_in_inert_text(text):
    safe = inert(plain(text))
    assert set(re.findall(r"<(\w+)", markdown.markdown(safe, extensions=["fenced_code"]))) <= {"p"}
    assert not re.search(r"@[\w*]|<\S|~~|\|\|", safe)


def test_ordinary_text_is_unchanged():
    text = "Gusts > 90 km/h (level 3) - see https://example.org/~a/b_c?d=1&e=2#f\n- stay in, max_speed < 30 & slow"
    assert inert(text) == text


@given(
    st.lists(
        st.tuples(st.text(max_size=200), st.text("aé*😀 \n", max_size=600), st.booleans()), min_size=1, max_size=9
    ),
    st.builds(Layout, st.integers(160, 3000), st.sampled_from([0, 60, 250]), st.booleans()),
)
def test_every_notification_is_in_a_message_that_fits(parts, layout):
    items = [
        Item(f"[{number}] {title}", text, f"https://example.org/{number}" * has_link, "storms", str(number))
        for number, (title, text, has_link) in enumerate(parts)
    ]
    while items:
        (title, body, _), count = compose(items, layout, "Unsubscribe")
        assert len(f"{title}\n{body}".encode()) <= layout.size
        assert len(title.encode()) <= layout.title_size
        assert body.endswith("Unsubscribe")
        assert count >= 1
        assert all(f"[{item.document_id}]" in title + body for item in items[:count])
        items = items[count:]


def test_a_long_text_is_shortened_and_its_link_stays():
    item = Item("Storm", "word " * 1000, "https://example.org/storm", "storms")
    body = "Storm\n\nword word word word wo…\n\nhttps://example.org/storm\n\n(shortened)"
    assert compose([item], Layout(73, 0))[0][:2] == ("", body)


def test_a_document_that_two_subscriptions_match_is_shown_once():
    items = [Item("Storm", "Stay in.", "", name, "d1") for name in ("north", "severe")]
    assert compose(items, Layout(1000, 100)) == (("Storm", "Stay in.\n\nSubscription: north, severe", ""), 2)


@pytest.mark.parametrize(
    ("result", "text"),
    [
        ("Tea &amp; milk", "Tea & milk"),
        ("1 < 2", "1 < 2"),
        ("<a>1</a><x:b xmlns:x='urn:x'>2</x:b>", "a: 1\nb: 2"),
        ("<empty/>", "<empty/>"),
        ("<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>", "<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>"),
        pytest.param("<a>" * 5000 + "deep" + "</a>" * 5000, "a: deep", id="deep"),
    ],
)
def test_results_are_readable(result, text):
    assert readable(result) == text


def test_a_digest_says_whether_it_is_shortened():
    items = [Item(f"Storm {number}", "word " * 100, document_id=str(number)) for number in range(2)]
    assert "shortened" not in compose(items, Layout(2000, 100))[0].body
    assert compose(items, Layout(600, 100))[0].body.endswith("…\n\n(shortened)")
    assert compose(items, Layout(100, 50))[0].body == "Storm 0\n\nStorm 1\n\n(shortened)"


def test_a_link_is_whole_or_left_out():
    link = "https://example.org/a/long/path"
    item = Item("Storm " * 20, f"See {link} for more. " * 9, link)
    for size in range(40, 400):
        body = compose([item], Layout(size, 0))[0].body
        assert body.startswith("Storm")
        assert set(re.findall(r"http\S*", body)) == ({link} if size >= 89 else set())


def test_a_digest_shortens_the_instructions_of_its_alerts_last():
    items = [Item(name, f"{'Long. ' * 99}\nRun {name}.", essential=frozenset({f"Run {name}."})) for name in "AB"]
    (_, body, _), count = compose(items, Layout(600, 50, is_plain=True))
    assert (count, body.count("…\nRun ")) == (2, 2)


@pytest.mark.parametrize(("alerts", "kept"), [(1, 1), (3, 3), (100, 5)])
def test_a_shortened_mail_keeps_its_stop_links(alerts, kept):
    layout = Layout(500, 100, is_plain=True, has_html=True)
    for words in range(0, 120, 3):
        items = [
            Item(
                "Storm", words * "wind ", "https://s.org/match", f"a{number}", stop_link=f"https://s.org/stop/{number}"
            )
            for number in range(alerts)
        ]
        message, _ = compose(items, layout)
        assert (layout.fits(*message), message.body.count("/stop/"), "/match" in message.body) == (True, kept, True)
        assert ("(shortened)" in message.body) == (kept < alerts or message.body.count("wind") < words)
