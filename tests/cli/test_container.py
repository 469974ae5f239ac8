"""The container starts the service with options that there are."""

from __future__ import annotations

import json
import re
import tomllib
from pathlib import Path

import click

from sardonyx.cli import main


def test_the_command_of_the_container(repository: Path) -> None:
    text = (repository / "Containerfile").read_text()
    found = re.search(r"^CMD (\[.*\])$", text, re.MULTILINE)
    assert found is not None
    program, command, *options = json.loads(found[1])
    assert program == "sardonyx"
    serve = main.commands[command]
    # A command keeps the flags for help of its first context.
    context = click.Context(serve, **main.context_settings)
    given, others, _ = serve.make_parser(context).parse_args(options)
    assert len(given) == 2
    assert not others


def test_the_container_installs_known_extras_in_their_locked_versions(repository: Path) -> None:
    text = (repository / "Containerfile").read_text()
    known = tomllib.loads((repository / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    named = {name for names in re.findall(r"EXTRAS=(\S+)", text) for name in names.split(",")}
    assert {"service", "kafka", "mqtt", "amqp091", "stomp"} <= named <= known.keys()
    assert all("constraints.txt" in line for line in text.splitlines() if "pip install" in line)
