"""A person who uses the console of a simulated service in the browser."""

from base64 import b64decode

from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select


class Operator:
    """What a person does in the console."""

    def __init__(self, browser, week, folder):
        self.browser, self.week, self.folder = browser, week, folder

    def sign_in(self):
        self.open(f"/sign-in?code={self.week.service.keys.sign_in_code()}")

    def open(self, path):
        self.browser.open(self.week.url + path)

    def follow(self, text):
        self.browser.open(self.browser.driver.find_element("link text", text).get_attribute("href"))

    def fill(self, **fields):
        for name, text in fields.items():
            field = self.browser.find(f"#{name}")
            if field.tag_name == "select":
                next(each for each in Select(field).options if each.text.startswith(text)).click()
                # A driver's click on an option is no input event.
                self.browser.driver.execute_script(
                    "arguments[0].dispatchEvent(new Event('input', {bubbles: true}))", field
                )
            else:
                field.send_keys(Keys.CONTROL, "a", Keys.NULL, text)

    def press(self, selector, result):
        self.browser.find(selector).click()
        self.browser.wait_for(result, "body")

    def look(self, name):
        """The page fits a desktop and a phone, and has no fault by axe. The pictures are for a person to look at."""
        for device, width in (("desktop", None), ("phone", 390)):
            self.browser.set_width(width)
            assert self.browser.cut_off() == [], name
            picture = self.browser.driver.execute_cdp_cmd("Page.captureScreenshot", {"captureBeyondViewport": True})
            (self.folder / f"{name}-{device}.png").write_bytes(b64decode(picture["data"]))
        assert self.browser.faults() == [], name
        self.browser.set_width(None)

    def look_at_mail(self, name, mail):
        (file := self.folder / f"{name}.html").write_text(mail.html, encoding="utf-8")
        self.browser.open(file.as_uri())
        self.look(name)
