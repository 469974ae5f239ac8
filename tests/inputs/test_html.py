"""Messages and previews show the words of HTML that `sx:search` finds."""

from xml.sax.saxutils import escape

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sardonyx import Broker, _core
from sardonyx.inputs.feeds import entry_content
from sardonyx.inputs.feeds.pages import advertised_feeds
from sardonyx.profiles.prose import laid_out

PIECES = [
    "<p>",
    "</p>",
    "<b>",
    "<br>",
    "<x>",
    "</x>",
    "<img a='>'>",
    "<script>",
    "</script>",
    "<!--",
    "-->",
    *"<>&;é \n",
]


@pytest.mark.parametrize(
    ("markup", "text"),
    [
        ("<figure><img src='a.png'/><figcaption>Photo: Ann</figcaption></figure>Storm hits", "Photo: Ann\nStorm hits"),
        ("<section>Prices fall</section><section>Storm hits</section>", "Prices fall\nStorm hits"),
        ("Gale<br/>St<b>orm</b><img src='a.png'/>hits", "Gale\nStorm hits"),
        ("<p title='a > b'>Storm</p><template>hidden</template>", "Storm"),
    ],
)
def test_an_entry_has_its_words_apart(markup, text):
    broker = Broker()
    broker.register("storm", "/*[sx:search(., 'storm -hidden')]")
    xhtml = f"<div xmlns='http://www.w3.org/1999/xhtml'>{markup}</div>"
    feeds = [
        f"<rss><channel><item><description>{escape(markup)}</description></item></channel></rss>",
        f"<feed xmlns='http://www.w3.org/2005/Atom'><entry><content type='xhtml'>{xhtml}</content></entry></feed>",
    ]
    assert [(broker.match(feed), entry_content(feed).text) for feed in feeds] == [(["storm"], text)] * 2
    assert laid_out(markup) == text


def test_the_prefixes_of_xhtml_do_not_count():
    assert _core.displayed_text("<h:p>St<h:b>orm</h:b></h:p><h:p>hits<h:br/>coast</h:p>") == "Storm\nhits\ncoast"


@given(st.lists(st.sampled_from([*PIECES, "a", "&amp;", "&#10;"]), max_size=20).map("".join))
def test_what_is_shown_has_the_words_that_are_searched(markup):
    assert _core.displayed_text(markup).split() == _core.visible_text(markup).split()


def test_prose_keeps_the_addresses_of_links():
    links = "<a href='https://a.example/?b=1&amp;c=2'>the <b>map</b></a>\n<A HREF=http://d.example>http://d.example</A>"
    assert laid_out(f"{links} <a href='/e'>e</a>") == "the map (https://a.example/?b=1&c=2)\nhttp://d.example e"


def test_attributes():
    tag = "<a HREF=/?a=1&copy=2 title = ' Q&amp;A &#x263A; &none; b=\"c\" ' href='second' é-x=\"\" lone d='open>"
    assert _core.tag_attributes(tag) == {"href": "/?a=1&copy=2", "title": 'Q&A ☺ &none; b="c"', "é-x": ""}


def test_only_the_links_that_a_browser_reads_are_feeds():
    def link(name):
        return f"<LINK title='a > b' type=application/atom+xml href='{name}'>"

    page = f"<!-- {link('old')} --><script>write(\"{link('code')}\")</script><base href='/blog/'>{link('feed')}"
    assert list(advertised_feeds(page)) == [("/blog/feed", "a > b")]


def test_what_only_looks_like_markup_is_displayed():
    text = "<!DOCTYPE html><p>Hi <!channel>, #include </etc/hosts> in <?php x ?><br/>now</p>"
    assert _core.displayed_text(text) == "Hi <!channel>, #include </etc/hosts> in <?php x ?>\nnow"
