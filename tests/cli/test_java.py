"""A missing or old Java is told of at once, by every command that starts Spark."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import codes, main
from sardonyx.errors import MissingExtraError
from sardonyx.system import java
from tests.cli.java_homes import install

NEEDED = "Sardonyx on Spark needs Java 25 or later.\nFound: "


@pytest.fixture(params=["PATH", "JAVA_HOME"])
def place(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty folder, in which alone Java is looked for."""
    monkeypatch.delenv("JAVA_HOME", raising=False)
    monkeypatch.setenv(request.param, str(tmp_path / "bin" if request.param == "PATH" else tmp_path))
    return tmp_path


@pytest.mark.parametrize("said", ['openjdk version "25.0.3" 2026-04-21', 'openjdk version "26-ea"', "another make"])
def test_what_spark_runs_on(said: str, place: Path) -> None:
    install(place, f"echo 'Picked up JAVA_TOOL_OPTIONS: -Xmx1g' >&2; echo '{said}' >&2")
    assert java.problem() is None


@pytest.mark.parametrize("version", ["1.8.0_392", "11.0.2", "21.0.7", "24"])
def test_too_old(version: str, place: Path) -> None:
    command = install(place, f"""echo 'openjdk version "{version}"' >&2""")
    message = java.problem() or ""
    assert message.startswith(f"{NEEDED}{command} is Java {version}.\n")
    assert "apt install openjdk-25" in message


def test_spark_may_choose_another_java_itself(place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SPARK_CONF_DIR", str(place))
    (place / "spark-env.sh").write_text("# export JAVA_HOME=/opt/java\n")
    assert java.problem() is not None
    (place / "spark-env.sh").write_text("export JAVA_HOME=/opt/java\n")
    assert java.problem() is None


def test_the_demo_and_a_local_session_name_the_remedies(place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from sardonyx.spark import session

    command = install(place, """echo 'openjdk version "21.0.7"' >&2""")
    # Another test of this process may have started Spark.
    monkeypatch.setattr(session.SparkSession, "getActiveSession", lambda: None)
    monkeypatch.setattr(session.SparkSession, "_instantiatedSession", None)
    monkeypatch.setattr(session, "launched_settings", lambda has_gateway: None)
    message = java.problem() or ""
    assert message.startswith(f"{NEEDED}{command} is Java 21.0.7.\n")
    assert "https://adoptium.net" in message
    assert CliRunner().invoke(main, ["demo"]).stderr == f"Error: {message}\n"
    with pytest.raises(MissingExtraError) as caught:
        session.local_session()
    assert str(caught.value) == message


def test_a_stand_in_for_java_that_does_not_run(place: Path) -> None:
    command = install(place, "echo 'Unable to locate a Java Runtime.'; exit 1")
    assert f"Found: {command} does not run: Unable to locate a Java Runtime." in (java.problem() or "")


@pytest.mark.parametrize("arguments", [["demo"], ["run", "--source", "in", "-s", "q.txt"]])
def test_commands_say_it_first(arguments: list[str], place: Path) -> None:
    pytest.importorskip("pyspark")
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code == codes.FAILED
    assert result.stdout == ""
    assert result.stderr.startswith(f"Error: {NEEDED}")
    assert str(place) in result.stderr or "there is no java on the PATH" in result.stderr


def test_make_says_it_before_anything_is_built(repository: Path, tmp_path: Path) -> None:
    command = ["make", "demo", f"PYTHON={sys.executable}", f"VENV={tmp_path / 'venv'}"]
    environment = {**os.environ, "JAVA_HOME": str(tmp_path)}
    done = subprocess.run(command, cwd=repository, env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode
    assert done.stderr.startswith(f"{NEEDED}JAVA_HOME is {tmp_path}")
    assert not (tmp_path / "venv").exists()
