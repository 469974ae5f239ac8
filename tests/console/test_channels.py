"""The steps of the guide to channels, in a browser as wide as a phone, and the forms of endpoints."""

from __future__ import annotations

import asyncio
import re

import pytest
import yaml
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.contracts import ChannelSettings
from tests.console.server import CAP
from tests.service.channels.conftest import mailbox  # noqa: F401
from tests.service.conftest import client_of, listening, make, soon
from tests.support import manual
from tests.support.feeds import rss, serving


@pytest.fixture
def phone(browser):
    metrics = {"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": False}
    browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    yield browser
    browser.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


def press(browser, label, result):
    assert browser.driver.execute_script("return document.documentElement.scrollWidth") <= 390
    browser.driver.find_element(By.XPATH, f"//main//button[. = '{label}']").click()
    browser.wait_for(result)


def test_from_a_cap_feed_to_a_mail(phone, mailbox, tmp_path):  # noqa: F811
    def set_up(base, code):
        phone.open(f"{base}/sign-in?code={code}")
        phone.open(f"{base}/endpoints")
        phone.find("#endpoint_id").send_keys("ana")
        Select(phone.find("#channel")).select_by_visible_text("mail")
        phone.find("#recipient").send_keys("ana@example.org")
        assert phone.faults() == []
        press(phone, "Create", "awaiting confirmation")

        phone.open(mailbox.link("confirm"))
        assert phone.faults() == []
        press(phone, "Confirm", "You will receive notifications")

        phone.open(f"{base}/endpoints/ana")
        press(phone, "Send a test", "The test was delivered")
        press(phone, "Pause", "paused")
        phone.driver.find_element(By.XPATH, "//summary[. = 'Resume']").click()
        press(phone, "Resume", "healthy")

        phone.open(f"{base}/try?stream=alerts&query=//cap:info[cap:severity = 'Severe']")
        phone.find("#subscription_id").send_keys("severe weather")
        Select(phone.find("#endpoint")).select_by_visible_text("ana@example.org")
        phone.find("button[value='save']").click()
        phone.wait_for("severe weather", "h1")

    def leave(base):
        phone.open(mailbox.link("unsubscribe"))
        press(phone, "Unsubscribe", "have stopped")
        phone.open(f"{base}/endpoints")
        phone.wait_for("unsubscribed")
        assert phone.driver.execute_script("return document.documentElement.scrollWidth") <= 390

    async def run():
        async with serving() as site:
            site.put("/alerts.rss", rss())
            source = {"feed": f"{site.url}/alerts.rss", "every_seconds": 1}
            channels = {"mail": {"url": mailbox.url(), "confirm_all": True}}
            service = make(tmp_path, channels=channels, streams={"alerts": {"profile": "cap", "sources": [source]}})
            async with listening(service):
                base = service.stages.channels.base_url
                await asyncio.to_thread(set_up, base, service.keys.sign_in_code())
                site.put("/storm.xml", CAP.sample("storm.xml"))
                site.put("/alerts.rss", rss(f"<item><title>Storm</title><link>{site.url}/storm.xml</link></item>"))
                await soon(lambda: len(mailbox.mails) == 3)
                await asyncio.to_thread(leave, base)

    asyncio.run(run())
    facts = CAP.facts(CAP.sample("storm.xml"))
    assert mailbox.subjects()[1:] == [
        "Test from Sardonyx",
        "Expired: Severe thunderstorms over Lake Morven until 17:00",
    ]
    assert facts.paragraphs[0] in mailbox.mails[2].text
    assert facts.link in mailbox.mails[2].text
    assert phone.errors() == []


def test_the_channels_of_the_guide_are_valid(monkeypatch):
    monkeypatch.setenv("SMTP_PASSWORD", "secret")
    monkeypatch.setenv("SLACK_URL", "slack://T1/B1/token")
    page = manual.read("guides/delivery.md", "Mail, chat and push")
    channels = yaml.safe_load(re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1])["channels"]
    made = {name: Channel(name, ChannelSettings(**each)).takes_recipient for name, each in channels.items()}
    assert made == {"mail": True, "relay": True, "push": True, "desk": False}


def test_forms_change_headers_and_the_kind_of_an_endpoint(mailbox, tmp_path):  # noqa: F811
    service = make(tmp_path, channels={"mail": {"url": mailbox.url(), "confirm_all": True}})
    hook = {"endpoint_id": "desk", "url": "http://127.0.0.1:9"}
    with client_of(service) as client:

        def post(path, status=200, **fields):
            page = client.post(f"/endpoints{path}", data=fields)
            assert (page.status_code, "s3cret" in page.text) == (status, False)
            return page.text

        assert "Name: value" in post("", 422, **hook, headers="s3cret")
        assert "choose the recipient" in post("", 422, endpoint_id="desk", recipient="a@example.org")
        post("", **hook, headers="X-Token: s3cret\r\n\r\nX-Team: a:b")
        post("/desk/change", **hook)
        assert service.endpoint("desk").header_names == ("X-Token", "X-Team")
        post("/desk/change", **hook, clear_headers="true")
        assert service.endpoint("desk").header_names == ()

        assert 'value="a&lt;b"' in post("/desk/change", 422, **hook, channel="mail", recipient="a<b")
        mailbox.refuse_recipient = lambda address: "450 4.2.1 try later"
        page = post("/desk/change", **hook, channel="mail", recipient="a@example.org")
        assert "could not be sent: 4.2.1 try later" in page
        mailbox.refuse_recipient = lambda address: None
        assert "awaiting confirmation" in post("/desk/confirmation")
        for _ in range(2):  # the deferred request reached nobody, and does not count among the three
            post("/desk/confirmation")
        assert "too many unanswered" in post("/desk/confirmation", 429)
        assert ">a@example.org</a>" in client.get("/endpoints?q=a@example").text


def test_a_test_message_leaves_the_password_in_the_form(phone, mailbox, tmp_path):  # noqa: F811
    def add(base, code):
        phone.open(f"{base}/sign-in?code={code}")
        phone.open(f"{base}/channels")
        typed = ("127.0.0.1", "None", str(mailbox.port), "ana", "wrong", "alerts@example.org")
        phone.find("#host").click()
        ActionChains(phone.driver).send_keys(Keys.TAB.join(typed)).perform()
        press(phone, "Send a test", "Check user and password")
        assert phone.faults() == []
        phone.find("#password").clear()
        phone.find("#password").send_keys("s3cret")
        press(phone, "Send a test", "The test was sent to alerts@example.org")
        assert service.stages.channels.usable_by(None) == []
        phone.find("#password").send_keys(Keys.ENTER)
        phone.wait_for("The channel mail is saved")
        phone.open(f"{base}/channels/mail")
        press(phone, "Send a test", "The test was sent")
        assert "s3cret" not in phone.driver.page_source
        assert phone.errors() == []

    async def run():
        async with listening(service):
            await asyncio.to_thread(add, service.stages.channels.base_url, service.keys.sign_in_code())

    service = make(tmp_path)
    asyncio.run(run())
    assert mailbox.subjects() == ["Test from Sardonyx"] * 2
    assert mailbox.logins[-2:] == [("ana", "s3cret")] * 2
