"""docs/guides/tenants.md is true."""

import json
import re
import subprocess

from sardonyx.service.quotas import Quotas
from tests.service.process import serving


def test_the_example_runs(repository, tmp_path):
    page = (repository / "docs" / "guides" / "tenants.md").read_text()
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
