"""Every page: for all eyes, without complaints of the browser, and without what a payload could do."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from sardonyx.profiles import Profile
from tests.console.browser import Browser
from tests.console.server import CAP, feed_of_alerts, fill_a_day, publish, put
from tests.service.process import Process, serving

HOSTILE = (
    "<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>h</identifier><info><headline>"
    "&lt;img src=x onerror=alert(1)>&lt;/title>&lt;script>alert(2)&lt;/script></headline></info></alert>"
)
TRIED = "//cap:info[cap:severity = 'Severe' and cap:urgency = 'Past']"
LIVE_ALERTS = "/live?stream=alerts"

PAGES = {
    "health": "/health",
    "matches": "/matches",
    "live": "/live",
    "documents": "/documents?q=alert",
    "upload": "/upload",
    "alert-form": "/alerts/new?words=thunderstorm",
    "document": "/documents/4",
    "try": f"/try?stream=alerts&document=4&area=47.6,9.3+20&query={TRIED}",
    "try-error": "/try?stream=alerts&query=//cap:info[",
    "subscriptions": "/?range=day",
    "subscription": "/subscriptions/lake%20storms?range=day",
    "endpoints": "/endpoints",
    "endpoint": "/endpoints/press-desk",
    "dead-letters": "/dead-letters?kind=not_well_formed",
    "dead-letter": "/dead-letters/1",
    "channels": "/channels?saved=mail",
    "channels-chat": "/channels?kind=chat",
    "channel": "/channels/push",
    "sources": "/sources",
    "keys": "/keys",
    "problem": "/documents/999",
}


@pytest.fixture(scope="module")
def service(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Process]:
    """A service with some of everything."""
    folder = tmp_path_factory.mktemp("console")
    with ExitStack() as running:
        sources = [{"feed": running.enter_context(feed_of_alerts(()))}]
        streams = {"alerts": {"profile": "cap", "sources": sources}, "news": {"profile": "rss"}}
        service = running.enter_context(serving(folder, streams=streams))
        (refusing := running.enter_context(socket.socket())).bind(("127.0.0.1", 0))
        unreachable = f"http://127.0.0.1:{refusing.getsockname()[1]}"
        put(service, "/v1/channels/mail", {"kind": "mail", "host": "127.0.0.1", "sender_address": "alerts@example.org"})
        put(service, "/v1/channels/push", {"kind": "push", "server": unreachable, "token": "tk_1"})
        put(service, "/v1/endpoints/press-desk", {"url": f"{unreachable}/hook"})
        area = {"type": "Polygon", "coordinates": [[[9, 47.4], [9.4, 47.4], [9.4, 47.7], [9, 47.7], [9, 47.4]]]}
        severe = "//cap:info[cap:severity = 'Severe']"
        put(service, "/v1/subscriptions/lake%20storms", {"query": severe, "stream": "alerts", "area": area})
        urgent = "//cap:info[cap:severity = 'Severe' or cap:severity = 'Extreme']"
        put(service, "/v1/subscriptions/press", {"query": urgent, "stream": "alerts", "endpoint": "press-desk"})
        put(service, "/v1/subscriptions/traffic", {"query": "//item[category = 'Traffic']", "stream": "news"})
        for stream, name in (("alerts", "cap"), ("news", "rss")):
            profile = Profile.load(name)
            for sample in profile.samples():
                publish(service, stream, sample, profile.sample(sample))
        with pytest.raises(OSError, match="422") as refused:
            publish(service, "alerts", "broken", "<alert>\n <info>&nbsp;</info></alert>")
        refused.value.close()
        fill_a_day(service, folder)
        yield service


@pytest.fixture(scope="module")
def _session(_window: Browser, service: Process) -> None:
    _window.open(service.sign_in)


@pytest.fixture
def signed_in(_session: None, browser: Browser) -> Browser:
    """A browser with the service's cookie."""
    return browser


def themed_pages() -> Iterator[object]:
    """The tiers check each page in one theme, which is that of its picture. The soak checks the other theme."""
    for name in PAGES:
        is_dark = name in ("try", "document", "documents", "endpoint", "dead-letters", "sources", "channels")
        yield name, "dark" if is_dark else "light"
        yield pytest.param(name, "light" if is_dark else "dark", marks=pytest.mark.soak)


@pytest.mark.parametrize(("name", "theme"), list(themed_pages()))
def test_a_page_is_usable_for_everybody_in_light_and_dark(
    signed_in: Browser, service: Process, picture: Callable[[str], None], name: str, theme: str
) -> None:
    signed_in.set_theme(theme)
    signed_in.open(service.url + PAGES[name])
    assert signed_in.faults() == []
    picture(f"{name}-dark" if theme == "dark" else name)
    signed_in.set_width(390)
    assert signed_in.cut_off() == []
    expected = ["404 (Not Found)"] if name == "problem" else []
    assert [error for error in signed_in.errors() if not any(known in error for known in expected)] == []


@pytest.mark.parametrize("width", [None, 390])
def test_a_feed_is_previewed_added_and_removed_with_the_keyboard(
    signed_in: Browser, service: Process, width: int | None
) -> None:
    def press(*keys: str) -> None:
        ActionChains(signed_in.driver).send_keys(*keys).perform()

    signed_in.set_width(width)
    signed_in.open(service.url + "/sources")
    with feed_of_alerts(CAP.samples()[:2]) as url:
        signed_in.find("#url").send_keys(url)
        press(*4 * Keys.TAB, Keys.ENTER)
        signed_in.wait_for("Format: Public alerts (CAP) · 2 entries · into the stream alerts")
        assert (signed_in.faults(), signed_in.cut_off()) == ([], [])
        press(Keys.ENTER)
        signed_in.wait_for("Added Alerts.")
        assert (signed_in.faults(), signed_in.cut_off()) == ([], [])
        signed_in.find("#followed summary").send_keys(Keys.ENTER)
        press(Keys.TAB, Keys.ENTER)
        signed_in.wait_for("1 source", "#source-list")
    assert signed_in.errors() == []


def test_what_a_payload_says_is_text_and_nothing_else(signed_in: Browser, service: Process) -> None:
    publish(service, "alerts", "<script>alert(3)</script>", HOSTILE)
    signed_in.open(service.url + LIVE_ALERTS)
    signed_in.wait_for("<img src=x onerror=alert(1)>")
    signed_in.find("#live a").click()
    signed_in.wait_for("<script>alert(2)</script>")
    signed_in.wait_for("<script>alert(3)</script>")
    signed_in.find("#source summary").click()
    signed_in.wait_for("&lt;img", ".source")
    assert signed_in.driver.execute_script("return document.querySelectorAll('main script, main img').length") == 0
    assert signed_in.errors() == []


def test_the_answer_follows_the_query_while_it_is_typed(signed_in: Browser, service: Process) -> None:
    signed_in.open(service.url + "/try?stream=alerts&document=4")
    signed_in.driver.execute_script("window.isSamePage = true")
    query = signed_in.find("#query")
    query.send_keys("//cap:info[cap:severity = 'Minor'")
    signed_in.wait_for("The query cannot be used", "#verdict > .bad")
    query.send_keys("]")
    signed_in.wait_for("This document does not match", "#verdict > .missed")
    signed_in.wait_for('values seen of cap:severity: "Severe"', ".clauses")
    query.send_keys(Keys.BACKSPACE * 7, "Severe']")
    signed_in.wait_for("This document matches", "#verdict > .good")
    assert "Severe" in signed_in.texts(".source .held")
    assert signed_in.driver.execute_script("return window.isSamePage && document.activeElement.id") == "query"
    assert signed_in.errors() == []


def test_examples_and_format_follow_the_stream(signed_in: Browser, service: Process) -> None:
    publish(service, "plain", "note", "<note>Plain words</note>")
    signed_in.open(service.url + "/try?stream=alerts")
    stream, format_ = signed_in.find("#stream"), signed_in.find("#format")
    assert not format_.is_displayed()
    stream.send_keys(Keys.DOWN)
    signed_in.wait_for("georss", "#query-help")
    assert signed_in.texts(".examples a") == [each.title for each in Profile.load("rss").examples]
    assert "stream=news" in signed_in.find(".examples a").get_attribute("href")
    stream.send_keys(Keys.END)
    signed_in.wait_for("Plain words", ".source")
    assert (format_.is_displayed(), signed_in.find(".examples").is_displayed()) == (True, False)
    assert signed_in.errors() == []


def test_subscriptions_are_found_while_somebody_types(signed_in: Browser, service: Process) -> None:
    signed_in.open(service.url + "/subscriptions")
    signed_in.find("#q").send_keys("traff")
    signed_in.wait_for("traffic", "#found mark, #found td a")
    signed_in.driver.execute_script("window.isSamePage = true")
    signed_in.find("#q").send_keys("x")
    signed_in.wait_for("No alert has", "#found")
    assert "q=traffx" in signed_in.driver.current_url
    assert signed_in.errors() == []


def test_the_live_view_pauses_and_goes_on(signed_in: Browser, service: Process) -> None:
    signed_in.open(service.url + LIVE_ALERTS)
    alert = "<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><note>{}</note></alert>"
    signed_in.find("#pause").click()
    publish(service, "alerts", "paused", alert.format("While it paused"))
    signed_in.wait_for("Resume (1 new)", "#pause")
    assert "While it paused" not in signed_in.find("#live").text
    signed_in.find("#pause").click()
    signed_in.wait_for("While it paused", "#live tr:first-child")
    assert signed_in.errors() == []


def test_the_live_view_can_leave_out_what_nobody_asked_for(signed_in: Browser, service: Process) -> None:
    signed_in.open(service.url + LIVE_ALERTS)
    signed_in.find("#show option[value='matched']").click()
    signed_in.find("#search").click()
    signed_in.find("#show option[value='matched'][selected]")  # only the filtered page has this attribute
    signed_in.wait_for("press", "#live")
    assert "no match" not in signed_in.find("#live").text
    info = "<info><severity>{}</severity><event>{}</event></info>"
    alert = f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'>{info}</alert>"
    publish(service, "alerts", "minor", alert.format("Minor", "Drizzle"))
    publish(service, "alerts", "severe", alert.format("Severe", "Whirlwind"))
    signed_in.wait_for("Whirlwind", "#live tr:first-child")
    assert "Drizzle" not in signed_in.find("#live").text


def test_the_live_view_goes_on_after_an_interruption(signed_in: Browser, service: Process) -> None:
    signed_in.open(service.url + LIVE_ALERTS)
    alert = "<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><note>{}</note></alert>"
    publish(service, "alerts", "before", alert.format("Before"))
    signed_in.wait_for("Before", "#live tr:first-child")
    window = signed_in.driver.current_window_handle
    signed_in.driver.switch_to.new_window("tab")  # a hidden page ends its stream
    publish(service, "alerts", "meanwhile", alert.format("Meanwhile"))
    signed_in.driver.close()
    signed_in.driver.switch_to.window(window)
    publish(service, "alerts", "after", alert.format("After"))
    signed_in.wait_for("After", "#live tr:first-child")
    assert signed_in.texts("#live td:first-child > a")[:3] == ["After", "Meanwhile", "Before"]
    shown = [
        link.get_attribute("href")
        for link in signed_in.driver.find_elements(By.CSS_SELECTOR, "#live td:first-child > a")
    ]
    assert len(shown) == len(set(shown)), "nothing is there twice"


def test_a_subscription_is_made_with_the_keyboard_alone(signed_in: Browser, service: Process) -> None:
    signed_in.open(service.url + "/")
    keys = ActionChains(signed_in.driver)

    def go_to(selector: str) -> None:
        """Press Tab until an element has the focus, as people do."""
        for _ in range(80):
            ActionChains(signed_in.driver).send_keys(Keys.TAB).perform()
            if signed_in.driver.execute_script("return document.activeElement.matches(arguments[0])", selector):
                return
        pytest.fail(f"Tab does not lead to {selector}")

    go_to("main a[href='/try']")
    keys.send_keys(Keys.ENTER).perform()
    signed_in.wait_for("Try a query", "h1")
    go_to("#query")
    ActionChains(signed_in.driver).send_keys("//cap:info").perform()
    go_to("#subscription_id")
    ActionChains(signed_in.driver).send_keys("by keyboard", *4 * [Keys.TAB], Keys.ENTER).perform()
    signed_in.wait_for("by keyboard", "h1")


def test_a_browser_without_the_link_signs_in_with_a_key(browser: Browser, service: Process) -> None:
    browser.open(service.url + "/healthz")
    browser.driver.delete_all_cookies()
    browser.open(service.url + "/subscriptions")
    browser.wait_for("sardonyx serve prints one")
    assert browser.faults() == []
    browser.find("#key").send_keys(service.headers["Authorization"].split()[1], Keys.ENTER)
    browser.wait_for("Alerts", "h1")
