"""From a plain `sardonyx serve` to a mail, in three forms."""

import os
import subprocess
import sys
import threading
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.wait import WebDriverWait

from tests.support import forking
from tests.support.feeds import item, rss
from tests.support.servers.smtp import mail_server


def article(number, title, text):
    link = f"https://news.example/{number}"
    return item(link, title, link, f"<description><![CDATA[<p>{text}</p>]]></description>")


OLD = [
    article(1, "Harbour bridge closes for repairs", "Ferries will cross the <b>harbour</b> every ten minutes."),
    article(2, "The library opens on Sundays", "Its reading room looks out on the river."),
    article(3, "A new café by the old cranes", "It is the first to open since the harbour was rebuilt."),
]
NEW = [
    article(4, "Night ferry returns", "From May, the last boat leaves the <em>harbour</em> at midnight."),
    article(5, "Choir seeks tenors", "Rehearsals are on Mondays."),
]


@contextmanager
def plain_service(folder):
    """The sign-in link of a service without settings."""
    folder.mkdir()
    # For its greeting, smtplib would ask DNS.
    program = "import socket; socket.getfqdn = lambda: 'client.example.org'; from sardonyx.cli import main; main()"
    command = [sys.executable, "-c", program, "serve", "--port", "0"]
    unbuffered = {**os.environ, "PYTHONUNBUFFERED": "1"}
    with forking.Popen(command, stdout=subprocess.PIPE, text=True, cwd=folder, env=unbuffered) as process:
        try:
            yield next(line for line in process.stdout if "/sign-in?" in line).split()[-1]
        finally:
            process.kill()


@contextmanager
def site_of(folder):
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=folder)) as site:
        threading.Thread(target=site.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://127.0.0.1:{site.server_port}"
        finally:
            site.shutdown()


@pytest.mark.parametrize("device", ["desktop and mouse", "phone and keyboard"])
def test_from_the_first_page_to_a_mail(browser, picture, tmp_path, device):
    is_phone = device.startswith("phone")

    def keys(*typed):
        ActionChains(browser.driver, duration=0).send_keys(*typed).perform()

    def tab_to(selector):
        browser.find(selector)
        for _ in range(40):
            if browser.driver.execute_script("return document.activeElement.matches(arguments[0])", selector):
                return
            keys(Keys.TAB)
        pytest.fail(f"Tab does not lead to {selector}")

    def fill(selector, text):
        if is_phone:
            tab_to(selector)
            keys(text)
        else:
            browser.find(selector).send_keys(text)

    def press(selector, result):
        if is_phone:
            fill(selector, Keys.ENTER)
        else:
            browser.find(selector).click()
        browser.wait_for(result)

    def check(name):
        assert browser.cut_off() == []
        if is_phone:
            assert browser.faults() == []
        browser.driver.save_screenshot(tmp_path / f"{name}.png")

    feed = tmp_path / "news.xml"
    feed.write_text(rss(*OLD, title="Morven Times"), encoding="utf-8")
    os.utime(feed, (0, 0))  # or its next version might have the same Last-Modified
    browser.set_width(390 if is_phone else None)
    with mail_server() as mailbox, site_of(tmp_path) as site, plain_service(tmp_path / "empty") as link:
        browser.open(link)
        browser.wait_for("three steps")
        check("1-first-page")
        home = browser.driver.current_url

        press(".steps a.main", "Add a feed")
        fill("#url", f"{site}/news.xml")
        check("2-feed")
        press("#new button[value=add]", "Added Morven Times")
        browser.wait_for("healthy")
        check("3-feed-added")

        WebDriverWait(browser.driver, 20, 0.1).until(
            lambda _: browser.open(home) or len(browser.texts(".stream li")) == len(OLD)
        )
        assert [text.endswith("done") for text in browser.texts(".steps h2")] == [True, False, False]
        check("4-one-step-done")
        press(".steps a.main", "New mail server")
        fill("#host", "127.0.0.1")
        fill("#encryption", "None")
        fill("#port", str(mailbox.port))
        fill("#sender_address", "alerts@example.org")
        check("5-mail-server")
        press("#new button[value=save]", "is saved")

        press("#next", "What to look for")
        fill("#words", "harbour -bridge OR library")
        browser.wait_for("2 of the last 3 documents would have matched", "#count > p")
        assert browser.texts(".matches mark") == ["library", "harbour"]
        fill("#address", "ana@example.org")
        check("6-alert")
        if not is_phone:
            picture("alert")
        press("#address" if is_phone else "button[value=save]", "mail: ana@example.org")
        check("7-alert-made")
        assert mailbox.mails == []

        feed.write_text(rss(*NEW, *OLD, title="Morven Times"), encoding="utf-8")
        browser.open(f"{home}sources")
        press("#followed a[href*='edit=']", "Save")
        fill("#edit-title", "The Times")
        check("8-edit-feed")
        press("#edit button", "Saved.")
        press("form[action*='/check'] button", "Checked.")
        check("9-checked")
        (mail,) = WebDriverWait(browser.driver, 90, 0.05).until(lambda _: mailbox.mails)

        browser.open(home)
        assert browser.texts(".steps") == []
        assert browser.errors() == []
    (tmp_path / "mail.html").write_text(mail.html, encoding="utf-8")
    assert (mail.recipients, mail["Subject"]) == (["ana@example.org"], "Night ferry returns")
    assert "leaves the harbour at midnight" in mail.text
    assert "https://news.example/4" in mail.text
    assert ">harbour<" in mail.html
