"""From one command to alerts in the browser, and to a subscription of one's own."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from selenium.webdriver.common.by import By

from tests.console.browser import Browser
from tests.console.server import feed_of_alerts, publish
from tests.service.process import serving


def test_alerts_of_a_feed_are_in_the_browser_after_one_command(
    browser: Browser, picture: Callable[[str], None], tmp_path: Path
) -> None:
    with feed_of_alerts() as feed, serving(tmp_path, "--profile", "cap", "--feed", feed) as service:
        browser.open(service.sign_in)
        browser.find("nav a[href='/documents']").click()
        browser.find("#watch").click()
        browser.wait_for("Severe thunderstorms over Lake Morven until 17:00")
        browser.wait_for("Leave Pine Hills now")
        picture("alerts-live")

        # What is severe? The document is at hand: click the word in it.
        browser.driver.find_element(By.PARTIAL_LINK_TEXT, "Severe thunderstorms").click()
        browser.wait_for("Matched by no alert")
        browser.driver.find_element(By.LINK_TEXT, "Try a query on it").click()
        browser.find("button[title=\"Add cap:severity = 'Severe'\"]").click()
        browser.wait_for("This document matches")
        assert browser.find("#query").get_property("value") == "//cap:info[cap:severity = 'Severe']"
        browser.wait_for("2 of the last 5 documents would have matched")  # the storm and its cancellation
        picture("alerts-try")

        browser.find("#subscription_id").send_keys("severe weather")
        browser.find("button[value='save']").click()
        browser.wait_for("severe weather", "h1")
        browser.wait_for("2 of the last 5 documents match it")

        # The next storm is for us.
        browser.find("nav a[href='/documents']").click()
        browser.find("#watch").click()
        storm = (
            "<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>next</identifier>"
            "<info><severity>Severe</severity><headline>Hail in Port City</headline></info></alert>"
        )
        publish(service, "cap", "next", storm)
        browser.wait_for("Hail in Port City", "#live tr:first-child")
        assert "1 alert" in browser.find("#live tr:first-child").text
        assert browser.errors() == []
