"""docs/guides/sources.md is true."""

import json
import re
import subprocess

from tests.service.added_feeds.conftest import news
from tests.service.process import serving
from tests.support import manual


def test_the_examples_run(tmp_path, web):
    web.put("/", "<html><link rel=alternate type=application/rss+xml href=/feed>")
    web.put("/feed", news(1))
    page = manual.read("guides/sources.md", "Add a feed while the service runs")
    commands = "".join(re.findall(r"```sh\n(.*?)```", page, re.DOTALL)).replace("curl -s", "curl -s -w '\\n'")
    with serving(tmp_path) as process:
        commands = commands.replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", process.url)
        commands = commands.replace("https://example.org", web.url)
        done = subprocess.run(["bash", "-c", commands], cwd=tmp_path, capture_output=True, text=True, check=True)
    seen, added, (listed,), report, tenant = map(json.loads, filter(None, done.stdout.splitlines()))
    assert (seen["entries"][0]["title"], listed["id"]) == ("Story 1", added["id"])
    assert added["address"].startswith(f"{web.url}/***")
    assert (report["duplicates"], tenant["effective_quotas"]["feeds"]) == (1, 20)
