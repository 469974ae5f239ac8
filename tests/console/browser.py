"""A real Chromium: `make browser` installs it."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from axe_core_python.selenium import Axe
from selenium.common.exceptions import TimeoutException
from selenium.webdriver import Chrome, ChromeOptions
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webelement import WebElement
from selenium.webdriver.support.wait import WebDriverWait

from tests.support.shared_data import unavailable

_NAMES = ("chromium", "chromium-browser", "google-chrome", "chrome")
_SILENT = (
    "--headless=new",
    "--hide-scrollbars",
    "--no-first-run",
    "--no-default-browser-check",
    "--disable-background-networking",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
    "--disable-component-update",
    "--disable-default-apps",
    "--disable-dev-shm-usage",
    "--disable-sync",
    "--disable-features=Translate,OptimizationHints,MediaRouter",
    "--force-color-profile=srgb",
    "--window-size=1280,880",
)
_WAIT_SECONDS = 20
_RUN_AXE = """
const [options, done] = arguments;
const rest = [...document.querySelectorAll("#zones option:nth-child(n+4)")];
for (const option of rest) option.remove();
axe.run(options).then(results => results.violations, String).then(found => {
  document.getElementById("zones")?.append(...rest);
  done(found);
});
"""
"""Hundreds of time zones with the same markup would double the cost of a check, so axe sees only three of them."""


class Browser:
    """A window, with what the tests do in it."""

    def __init__(self, driver: Chrome) -> None:
        self.driver = driver

    def open(self, url: str) -> None:
        self.driver.get(url)

    def set_theme(self, theme: str) -> None:
        features = [{"name": "prefers-color-scheme", "value": theme}]
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": features})

    def set_width(self, pixels: int | None) -> None:
        """Emulate a phone's screen; None ends that."""
        if pixels is None:
            self.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
        else:
            screen = {"width": pixels, "height": 844, "deviceScaleFactor": 1, "mobile": False}
            self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", screen)

    def cut_off(self) -> list[str]:
        """What reaches beyond the window's right edge, except for source text, which scrolls."""
        return self.driver.execute_script(
            "return [...document.querySelectorAll('body *:not(.source *)')]"
            ".filter(each => each.checkVisibility() && each.getBoundingClientRect().right > innerWidth + 1)"
            ".map(each => each.outerHTML.slice(0, 100))"
        )

    def find(self, selector: str) -> WebElement:
        """The first element, when it is there."""
        return WebDriverWait(self.driver, _WAIT_SECONDS).until(
            lambda driver: next(iter(driver.find_elements(By.CSS_SELECTOR, selector)), None), f"nothing is {selector}"
        )

    def texts(self, selector: str) -> list[str]:
        return [element.text for element in self.driver.find_elements(By.CSS_SELECTOR, selector)]

    def wait_for(self, text: str, selector: str = "main") -> None:
        """Wait until an element holds a text, whatever replaces it meanwhile."""
        script = "return (document.querySelector(arguments[0]) || {innerText: ''}).innerText"
        try:
            WebDriverWait(self.driver, _WAIT_SECONDS).until(lambda page: text in page.execute_script(script, selector))
        except TimeoutException as error:
            error.msg = f"{selector} does not say {text!r}, but {self.driver.execute_script(script, selector)[:1000]!r}"
            raise

    def errors(self) -> list[str]:
        """What the browser complained of since the last time."""
        return [entry["message"] for entry in self.driver.get_log("browser")]

    def faults(self) -> list[str]:
        """What people with other eyes, ears or hands could not use, according to axe."""
        if not self.driver.execute_script("return 'axe' in window"):
            self.driver.execute_script(Axe().axe_script)
        # Describing the elements that pass would take longer than checking them.
        options = {"resultTypes": ["violations"]}
        found = self.driver.execute_async_script(_RUN_AXE, options)
        assert isinstance(found, list), found
        return [f"{fault['id']}: {fault['help']}: {fault['nodes'][0]['html'][:200]}" for fault in found]


@contextmanager
def running() -> Iterator[Browser]:
    """A headless Chromium."""
    browser = os.environ.get("SARDONYX_CHROMIUM") or next(filter(None, map(shutil.which, _NAMES)), None)
    driver = shutil.which("chromedriver")
    if browser is None or driver is None:
        missing = "Chromium" if browser is None else "chromedriver"
        unavailable(f"{missing} is missing; `make browser` installs it")
    options = ChromeOptions()
    options.binary_location = browser
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    # Its sandbox needs another user than root.
    root = ("--no-sandbox",) if os.geteuid() == 0 else ()
    for argument in (*_SILENT, *root):
        options.add_argument(argument)
    window = Chrome(options, Service(driver))
    try:
        yield Browser(window)
    finally:
        window.quit()
