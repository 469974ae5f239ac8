"""Clients from standard generators work against a real service, without changes to the generated code."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from aiohttp import web

from tests.service.process import serving
from tests.support import conda, loopback, manual
from tests.support.drivers.curl_examples import follow
from tests.support.environments import Environment
from tests.support.servers.closing import http_server

HERE = Path(__file__).parent
FEED = "<rss version='2.0'><channel><title>News</title><item><title>One</title><guid>1</guid></item></channel></rss>"


def stub_server() -> web.AppRunner:
    """It serves feeds, accepts every POST, and lists the bodies that came to `/hook` at `/received`."""
    received = []

    async def respond(request: web.Request) -> web.Response:
        if request.path == "/hook":
            received.append(await request.json())
        if request.path.endswith(".rss"):
            return web.Response(text=FEED, content_type="application/rss+xml")
        return web.json_response(received if request.path == "/received" else {})

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", respond)
    return web.AppRunner(app)


@pytest.fixture
def generators(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Environment:
    """A folder with both generators, and the programs that use their clients."""
    node = conda.installed("Node", "nodejs", "26")
    monkeypatch.setenv("PATH", f"{node / 'bin'}{os.pathsep}{os.environ['PATH']}")
    for name in ("package.json", "package-lock.json", "drive.py", "drive.ts"):
        shutil.copy(HERE / name, tmp_path)
    # The installer is not a test, and needs the network.
    variables = {name: value for name, value in os.environ.items() if name != loopback.LOG_VARIABLE}
    subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit"], cwd=tmp_path, env=variables, check=True)
    monkeypatch.setenv("npm_config_offline", "true")
    environment = Environment(tmp_path)
    environment.uv_install("-r", HERE / "requirements.txt")
    return environment


def follow_the_guide(generators: Environment, url: str) -> None:
    """Generate both clients with the guide's commands, and run its examples."""
    download = manual.read("guides/service.md", "Generate a client").partition("\n### ")[0]
    variables = manual.code(manual.read("guides/service.md", "Ten minutes with curl"), "sh")[0]
    follow(f"```sh\n{variables}```\n{download}", url, generators.folder)
    for heading, language, command in [
        ("A client in Python", "python", ["python", "guide.py"]),
        ("A client in TypeScript", "typescript", ["node", "guide.ts"]),
    ]:
        section = manual.read("guides/service.md", heading)
        blocks = dict(manual.blocks(section.replace("sardonyx-data/", "data/").replace("http://127.0.0.1:8484", url)))
        generators.run("bash", "-ec", blocks["sh"])
        (generators.folder / command[1]).write_text(blocks[language])
        printed = generators.run(*command)
        assert printed and blocks[language].endswith(f" {printed}\n")


def drive(generators: Environment, stub_url: str) -> None:
    folder = generators.folder
    with serving(folder, broker={"limits": {"json_documents": True}}) as service:
        follow_the_guide(generators, service.url)
        options = ["--strict", "--noEmit", "--skipLibCheck", "--module", "nodenext", "--target", "es2022"]
        generators.run("npx", "tsc", *options, "guide.ts", "drive.ts")
        arguments = [service.url, (folder / "data" / "key").read_text().strip(), stub_url]
        read_by_python = generators.run("python", "drive.py", *arguments).split()
        read_by_typescript = generators.run("node", "drive.ts", *arguments).split()
    paths = json.loads((folder / "openapi.json").read_text())["paths"]
    readable = {path: methods["get"]["operationId"] for path, methods in paths.items() if "get" in methods}
    del readable["/v1/events"]  # it never ends
    assert set(read_by_python) == set(readable.values())
    assert set(read_by_typescript) == set(readable)


@pytest.mark.soak
def test_both_clients_publish_edit_and_read_everything(generators: Environment) -> None:
    async def run() -> None:
        async with http_server(stub_server()) as stub_url:
            await asyncio.to_thread(drive, generators, stub_url)

    asyncio.run(run())
