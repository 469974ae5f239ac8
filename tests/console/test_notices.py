"""The page Health, in a browser as wide as a phone."""

import asyncio

from tests.service.channels.conftest import mailbox  # noqa: F401
from tests.service.conftest import listening, make


def test_a_fault_leads_from_the_overview_to_an_address(browser, mailbox, tmp_path):  # noqa: F811
    (folder := tmp_path / ("long" * 20)).mkdir()
    streams = {"news": {"sources": [{"folder": str(folder)}]}}
    service = make(tmp_path, channels={"mail": {"url": mailbox.url()}}, streams=streams)
    reporter = service.stages.publishing.conditions.about(str(folder), "news")
    reporter.event("source-loss", "all 10 entries <b>changed</b> between two polls")

    def look(base):
        browser.set_width(390)
        try:
            browser.open(f"{base}/sign-in?code={service.keys.sign_in_code()}")
            browser.find(".attention a").click()
            browser.wait_for("<b>changed</b>")
            browser.find("#recipient").send_keys("ops@example.org\n")
            browser.wait_for("Notices go to ops@example.org")
            assert (browser.faults(), browser.cut_off(), browser.errors()) == ([], [], [])
            browser.driver.save_screenshot(tmp_path / "notices.png")
        finally:
            browser.set_width(None)

    async def run():
        async with listening(service):
            await asyncio.to_thread(look, service.stages.channels.base_url)

    asyncio.run(run())
