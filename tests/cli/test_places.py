"""`sardonyx run` says what is wrong with source, subscriptions and sink before it starts Spark."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import codes, main, places
from sardonyx.errors import SettingsError
from tests.cli.java_homes import install
from tests.support.closed import closed


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A working folder, and a Java that leaves a file if anything is run with it."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("JAVA_HOME", str(tmp_path))
    install(tmp_path, f"""[ "$1" = -version ] && echo 'version "25"' || touch {tmp_path}/started""")
    Path("in").mkdir()
    Path("in/a.xml").write_text("<a/>")
    Path("q.txt").write_text("/a\n")
    Path("broken.yaml").write_text("- id: [\n")


@pytest.mark.parametrize(
    ("source", "subscriptions", "sink", "message"),
    [
        ("inn", "q.txt", "out", "the source inn does not exist"),
        ("in/*.rss", "q.txt", "out", "the source in/*.rss is a glob pattern that matches no file"),
        ("inn/*.xml", "q.txt", "out", "the source inn/*.xml is a glob pattern below inn, which is not a folder"),
        ("in", "nowhere.txt", "out", "nowhere.txt: [Errno 2] No such file or directory"),
        ("in", "nowhere", "out", "No such file or directory"),
        ("in", "broken.yaml", "out", "broken.yaml:2: not valid YAML"),
        ("in", "in", "out", "in: the folder holds no subscription file"),
        ("in", "q.txt", "q.txt", "the sink q.txt cannot be a folder"),
        ("in", "q.txt", "q.txt/out", "the sink q.txt/out cannot be a folder"),
    ],
)
def test_run_says_it_at_once(source: str, subscriptions: str, sink: str, message: str) -> None:
    pytest.importorskip("pyspark")
    result = CliRunner().invoke(main, ["run", "--source", source, "-s", subscriptions, "--sink", sink])
    assert message in result.stderr
    assert result.stderr.startswith("Error: ")
    assert (result.stdout, result.exit_code) == ("", codes.FAILED)
    assert not Path("started").exists()


def test_what_is_well() -> None:
    for source in (
        "in",
        "in/a.xml",
        "in/*.xml",
        "*/[ab].xml",
        "in/{a,b}.xml",
        "s3a://bucket/in",
        Path("in").absolute(),
    ):
        places.check_source(str(source), is_stream=False)
    places.check_source(Path("in").absolute().as_uri(), is_stream=False)
    places.check_source("in/*.rss", is_stream=True)
    for sink in ("in", "new/folder", "s3a://bucket/out"):
        places.check_sink(sink, is_new=False)
    places.check_subscriptions("q.txt")


def test_what_is_closed() -> None:
    Path.cwd().chmod(0o755)
    with closed(Path("in")):
        with pytest.raises(SettingsError, match="permission denied"):
            places.check_source("in", is_stream=False)
        with pytest.raises(SettingsError, match="permission denied"):
            places.check_sink("in/out", is_new=True)
