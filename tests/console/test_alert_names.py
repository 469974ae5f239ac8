"""An alert has one name and one history, and the pages never show its id or ask for it."""

import re

import pytest
from lxml import html

from tests.console.forms import Form
from tests.service.channels.alerts import until
from tests.service.channels.conftest import mailbox  # noqa: F401
from tests.service.tenants.conftest import on_both, site  # noqa: F401
from tests.support.feeds import item, rss

ANA = {"to": "channel:mail", "address": "ana@example.org"}


@pytest.fixture
def operator(site, mailbox):  # noqa: F811
    streams = {"news": {"profile": "rss"}, "blogs": {"profile": "rss"}, "shop": {}}
    return site.start(streams=streams, channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}})


@pytest.fixture(params=["operator", "tenant"])
def user(request, site, operator):  # noqa: F811
    return operator if request.param == "operator" else site.tenant("acme", ["news"])


def create(user, words, **fields):
    Form(user, "/alerts/new").save(words=words, **{"to": "", "stream": "news"} | fields)


def change(user, subscription_id, **fields):
    Form(user, f"/alerts/new?alert={subscription_id}").save(**fields)


def publish(operator, title):
    operator.publish("news", title, rss(item(title, title)))


def page(user, path):
    return html.fromstring(user.get(path))


def listed(user, query=""):
    return [link.text_content() for link in page(user, f"/subscriptions?{query}").xpath("//a[@class = 'name']")]


def visible_text(user, path):
    shown = "//main//text() | //title/text() | //input[not(@type = 'hidden')]/@value | //datalist/option/@value"
    return " ".join(" ".join(page(user, path).xpath(shown)).split())


def test_why_not_offers_and_takes_the_listed_name(operator, user):
    create(user, "python")
    change(user, "python", words="rust")
    publish(operator, "Zig")
    (form,) = page(user, "/documents/1").xpath("//form[label = 'Why not']")
    assert form.xpath("datalist/option/@value") == listed(user) == ["rust"]
    field = form.xpath("input[@list]/@name")[0]
    tried = page(user, f"/try?document=1&{field}=rust")
    assert "'rust'" in tried.xpath("string(//textarea[@name = 'query'])")
    assert "there is no alert" in user.ask("GET", f"/try?document=1&{field}=python").text
    user.subscribe("other", "/a", stream="news", display_name="rust")
    assert "several alerts are called" in user.ask("GET", f"/try?document=1&{field}=rust").text


def test_no_page_shows_the_id(operator, user):
    create(user, "cobol")
    change(user, "cobol", words="rust")
    publish(operator, "Rust")
    operator.publish("news", "again", rss(item("Rust", "Rust")))
    assert user.get("/v1/subscriptions/cobol")["suppressed_count"] == 1
    user.ok("POST", "/feed-address/cobol")
    history = ["/documents", "/documents/1", "/documents/2", "/documents?subscription=cobol"]
    history += ["/matches?subscription=cobol"]
    own = ["/", "/subscriptions/cobol", "/alerts/new?alert=cobol", "/try?subscription=cobol", "/keys"]
    assert [path for path in own + history if "cobol" in visible_text(user, path)] == []
    user.ok("POST", "/remove-subscription/cobol")
    assert [path for path in history if "cobol" in visible_text(user, path)] == []
    assert "rust" in page(user, "/documents/1").xpath("//td/a/text()")


def test_no_problem_or_error_shows_the_id(site, operator):  # noqa: F811
    user = site.tenant("acme", ["shop"], cost_limit=2000)
    user.subscribe("cobol", "/a", display_name="Languages", once_per="count(//b[. = ../b])")
    operator.publish("shop", "big", f"<a>{''.join(f'<b>{number}</b>' for number in range(400))}</a>")
    for is_removed in (False, True):
        text = visible_text(user, "/health")
        assert "The alert “Languages” cannot recognise repeats" in text
        assert "cobol" not in text
        if not is_removed:
            user.ok("POST", "/remove-subscription/cobol")
    for action in ("feed-address", "pause-subscription", "rename-subscription", "remove-subscription"):
        refusal = user.ask("POST", f"/{action}/cobol", data={"name": "Other"})
        assert refusal.status_code in (404, 422)
        assert "cobol" not in html.fromstring(refusal.text).xpath("string(//main)")


@on_both
def test_a_name_is_taken_only_while_an_alert_has_it(user):
    create(user, "python")
    change(user, "python", words="rust")
    create(user, "python")
    assert listed(user) == ["rust", "python"]
    refusals = [
        Form(user, "/alerts/new").send(words="go", name="rust", to="", do="save").page,
        Form(user, "/alerts/new?alert=python~2").send(name="rust", do="save").page,
        html.fromstring(user.ask("POST", "/rename-subscription/python~2", data={"name": "rust"}).text),
        html.fromstring(user.ask("POST", "/try", data={"query": "/a", "subscription_id": "rust", "do": "save"}).text),
    ]
    for refusal in refusals:
        assert "there is an alert 'rust' already" in refusal.xpath("string(//*[@role = 'alert'])")
    assert "type a name" in user.ask("POST", "/rename-subscription/python", data={"name": " "}).text
    change(user, "python~2", words="rust", look="title")
    create(user, "rust")  # the same alert again
    assert listed(user) == ["rust", "rust 2"]


def test_names_are_separate_for_each_account(site, operator):  # noqa: F811
    tenant = site.tenant("acme", ["news"])
    for user in (tenant, operator):
        create(user, "python", name="News")
        create(user, "rust")
        user.ok("POST", "/rename-subscription/rust", data={"name": "Languages"})
    assert listed(tenant) == ["News", "Languages"]
    assert operator.ask("POST", "/rename-subscription/@acme:rust", data={"name": "News"}).status_code == 422


@on_both
@pytest.mark.parametrize("way", ["form", "try"])
def test_a_new_alert_inherits_nothing(operator, way):
    create(operator, "python")
    publish(operator, "Python 1")
    operator.ok("POST", "/remove-subscription/python")
    if way == "form":
        create(operator, "python")
    else:
        operator.ok("POST", "/try", data={"query": "/*", "subscription_id": "python", "do": "save"})
    (link,) = page(operator, "/").xpath("//a[@class = 'name']")
    text = visible_text(operator, link.get("href"))
    assert link.text_content() == "python"
    assert "Last match never Matches since saved 0" in text
    assert "Latest matches None yet." in text
    assert page(operator, link.get("href")).xpath("//*[@id = 'history']") == []


def test_a_copy_from_try_keeps_its_link_to_stop_it(operator, mailbox):  # noqa: F811
    create(operator, "python", **ANA)
    operator.ok("POST", "/rename-subscription/python", data={"name": "Snakes"})
    (form,) = page(operator, "/try?subscription=python").xpath("//form[.//*[@name = 'subscription_id']]")
    fields = dict(form.form_values())
    operator.ok("POST", "/try", data=fields | {"do": "save"})
    assert listed(operator) == ["Snakes"]
    operator.ok("POST", "/try", data=fields | {"subscription_id": "python", "do": "save"})
    assert listed(operator) == ["Snakes", "python"]
    operator.ok("POST", "/remove-subscription/python")
    publish(operator, "Python 1")
    until(lambda: mailbox.mails)
    assert "python" in visible_text(operator, re.search(r"/unsubscribe/\S+", mailbox.mails[0].text)[0])


@on_both
def test_the_search_looks_only_at_what_the_list_shows(operator):
    create(operator, "python", name="Snakes")
    create(operator, "zig")
    change(operator, "zig", words="rust")
    operator.subscribe("own", "//title")
    found = {text: listed(operator, f"q={text}") for text in ("title", "PYTH", "snake", "zig", "sx")}
    assert found == {"title": ["own"], "PYTH": ["Snakes"], "snake": ["Snakes"], "zig": [], "sx": []}


def test_a_search_continues_behind_the_alerts_that_it_leaves_out(operator, monkeypatch):
    monkeypatch.setattr("sardonyx.service.console.alert_list._ROWS", 2)
    for number in range(4):
        create(operator, f"word{number}")
    for name in "abc":
        operator.subscribe(name, "//title")
    assert listed(operator, "q=title") == ["a", "b"]
    (following,) = page(operator, "/subscriptions?q=title").xpath("//a[. = 'Next page']/@href")
    assert listed(operator, following.partition("?")[2]) == ["c"]


@on_both
@pytest.mark.parametrize("text", ["", "alert"])
def test_the_filter_by_stream_lists_every_alert_that_reads_it(operator, text):
    for stream in ("news", "blogs", ""):
        create(operator, "python", stream=stream, name=f"alert {stream or 'all'}")
    operator.subscribe(
        "alert join", "news//item->a[guid->x] FOLLOWED BY{x = y, 1 h} shop//order->b[id->y]", language="xscl"
    )
    assert listed(operator, f"stream=news&q={text}") == ["alert news", "alert all", "alert join"]
    assert listed(operator, f"stream=blogs&q={text}") == ["alert blogs", "alert all"]
    assert [each["subscription_id"] for each in operator.get("/v1/subscriptions?stream=news")] == ["alert news"]
