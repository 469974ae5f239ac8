"""What only a browser has: its time zone, chosen files, double clicks and reloads."""

import requests
from selenium.webdriver.support.select import Select
from selenium.webdriver.support.wait import WebDriverWait

from sardonyx.profiles import Profile
from tests.service.documents.conftest import invoice
from tests.service.process import serving

_DOUBLE_CLICK = "const button = arguments[0]; button.click(); setTimeout(() => button.click(), 5)"


def test_a_browser_keeps_its_zone_and_its_files_and_makes_one_key(browser, tmp_path):
    files = {tmp_path / "invoice.xml": invoice("R-1").encode(), tmp_path / "cut.xml": b"<cut>"}
    files[tmp_path / "statement.xml"] = Profile.load("camt").sample("statement.xml")
    for file, payload in files.items():
        file.write_bytes(payload)
    with serving(tmp_path, streams={"ubl": {"profile": "ubl"}, "ubl-sent": {"profile": "ubl"}}) as service:
        browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Tokyo"})
        try:
            browser.open(service.sign_in)
            browser.wait_for("Times are in Asia/Tokyo", "#zone")
        finally:
            browser.driver.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": ""})
            browser.driver.delete_cookie("sardonyx_zone")

        browser.open(service.url + "/upload")
        browser.find("#files").send_keys("\n".join(map(str, files)))
        browser.find("#upload").click()
        Select(browser.find("#choice-1")).select_by_value("ubl-sent")
        assert browser.faults() == []
        browser.find("#upload").click()
        for text in ("1 sample to the stream ubl-sent", "1 sample to the stream camt", "kept under Dead letters"):
            browser.wait_for(text)
        assert browser.find("#files").get_attribute("value") == ""

        browser.open(service.url + "/keys")
        browser.find("#name").send_keys("app")
        browser.find("input[value=read]").click()
        browser.driver.execute_script(_DOUBLE_CLICK, browser.find("#new button"))
        browser.wait_for("Copy the new API key")
        browser.driver.refresh()
        assert browser.find("#secret").text
        keys = requests.get(service.url + "/v1/keys", headers=service.headers).json()
        assert [key["name"] for key in keys].count("app") == 1
        assert [error for error in browser.errors() if "422" not in error] == []


def test_a_form_outlasts_the_end_of_its_session(browser, tmp_path):
    driver = browser.driver
    with serving(tmp_path) as service:
        browser.open(service.sign_in)
        browser.open(service.url + "/keys")
        browser.find("#name").send_keys("app")
        browser.find("input[value=read]").click()
        driver.delete_cookie("sardonyx")
        browser.find("#new button").click()
        browser.wait_for("your input is not saved yet")
        tab = driver.current_window_handle
        browser.find("#key").send_keys(service.headers["Authorization"].split()[-1])
        browser.find("button.main").click()
        WebDriverWait(driver, 10).until(lambda _: driver.get_cookie("sardonyx"))
        (other,) = set(driver.window_handles) - {tab}
        driver.switch_to.window(other)
        driver.close()
        driver.switch_to.window(tab)
        browser.find("#send-again").click()
        browser.wait_for("Copy the new API key")
        keys = requests.get(service.url + "/v1/keys", headers=service.headers).json()
        assert [key["name"] for key in keys].count("app") == 1
        assert [error for error in browser.errors() if "401" not in error] == []
