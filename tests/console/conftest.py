"""One browser for all tests, and pictures of the pages for the documentation."""

from __future__ import annotations

import io
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from PIL import Image

from tests.console.browser import Browser, running
from tests.service.conftest import stop_jobs


@pytest.fixture(autouse=True)
def _rules_are_watched_on_request(monkeypatch: pytest.MonkeyPatch) -> None:
    """By real time, the job would add notices and change second alerts at any step of a test."""
    stop_jobs(monkeypatch, "watching rules")


@pytest.fixture(scope="package")
def _window() -> Iterator[Browser]:
    with running() as browser:
        yield browser


@pytest.fixture
def browser(_window: Browser) -> Browser:
    """A browser in light colours that has not complained of anything."""
    # The page of the test before may still ask a service that is gone.
    _window.open("about:blank")
    _window.set_theme("light")
    _window.set_width(None)
    _window.errors()
    return _window


@pytest.fixture
def picture(browser: Browser, repository: Path) -> Callable[[str], None]:
    """Take a picture for the pages that name it; only `make images` does that, since times differ in each."""
    folder = repository / "docs" / "images"
    pages = "".join(page.read_text(encoding="utf-8") for page in (repository / "docs").rglob("*.md"))

    def take(name: str) -> None:
        if not os.environ.get("SARDONYX_IMAGES") or f"images/{name}.png" not in pages:
            return
        folder.mkdir(parents=True, exist_ok=True)
        # Pages have few colours, and 256 take a third of the room.
        with Image.open(io.BytesIO(browser.driver.get_screenshot_as_png())) as image:
            image.convert("RGB").quantize(256).save(folder / f"{name}.png", optimize=True)

    return take
