"""A tenant in a real browser."""

import requests
from selenium.webdriver.common.keys import Keys

from tests.console.server import publish
from tests.service.process import serving


def test_from_a_new_tenant_to_its_subscription_on_a_phone(browser, tmp_path):
    with serving(tmp_path) as service:
        publish(service, "shop", "order-1", "<order/>")
        publish(service, "news", "item-1", "<item/>")
        browser.open(service.sign_in)
        browser.open(service.url + "/tenants")
        browser.find("#streams").send_keys("shop\nnews")
        browser.find("#tenant_id").send_keys("acme", Keys.ENTER)
        browser.wait_for("Usage and quotas")
        assert browser.faults() == []
        browser.set_width(390)
        browser.find("#invite summary").click()
        assert browser.cut_off() == []
        browser.find("#invite button").click()
        browser.open(browser.find("#link").text)
        browser.wait_for("Get started")
        assert browser.find("#account b").text == "acme"
        assert browser.find(".top").size["height"] < 100
        assert browser.texts("#menu a") == ["Alerts", "Documents", "Health", "Settings"]
        assert browser.faults() == []
        browser.find("main a[href='/try']").click()
        browser.find("#stream").send_keys("news")
        browser.find("#query").send_keys("/item")
        browser.wait_for("This document matches", "#verdict")
        assert browser.texts("#document option") == ["item-1"]
        browser.find("#subscription_id").send_keys("items")
        browser.find("button[value='save']").click()
        browser.wait_for("1 of the last 1 document match")
        browser.find("#sign-out").click()
        browser.wait_for("Sign in", "h1")
        reader = {"name": "reader", "scopes": ["read"], "tenant": "acme"}
        key = requests.post(service.url + "/v1/keys", json=reader, headers=service.headers).json()["key"]
        browser.find("#key").send_keys(key, Keys.ENTER)
        browser.wait_for("read only", "#account")
        browser.open(service.url + "/endpoints")
        assert not browser.find("main form[method='post']").is_displayed()
        assert browser.errors() == []
