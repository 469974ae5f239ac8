"""docs/guides/tenants.md is true."""

import json
import re
import subprocess

from sardonyx.publishing.quotas import Quotas
from tests.service.process import serving
from tests.support import manual


def test_the_example_runs(tmp_path):
    page = manual.read("guides/tenants.md", "Share the service among tenants")
    (commands,) = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    with serving(tmp_path) as process:
        commands = commands.replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", process.url)
        printed = subprocess.run(
            ["bash", "-c", commands], cwd=tmp_path, capture_output=True, text=True, check=True
        ).stdout
    assert "urn:sardonyx" not in printed
    (notification,) = json.loads(printed[printed.rindex("}[") + 1 :])
    assert (notification["subscription_id"], notification["document_id"]) == ("big", "t1")
    assert all(f"`{name}`" in page for name in Quotas.model_fields)
