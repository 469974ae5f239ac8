"""Commands import only what they need, and deferred imports change nothing for programs."""

import subprocess
import sys
from types import SimpleNamespace

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

from sardonyx.cli import main, startup
from sardonyx.subscriptions import columnar

_COMMAND = """
import atexit, runpy, sys
atexit.register(lambda: print(*sys.modules, file=sys.stderr))
runpy.run_module("sardonyx", run_name="__main__", alter_sys=True)
"""
_THREADS = """
import operator, pickle, sardonyx
from concurrent.futures import ThreadPoolExecutor
names = ["errors.SettingsError", *sardonyx.__all__]
with ThreadPoolExecutor(len(names)) as pool:
    list(pool.map(lambda name: operator.attrgetter(name)(sardonyx), names))
assert pickle.loads(pickle.dumps(sardonyx.Limits(depth=7))).depth == 7
assert set(sardonyx.__all__) <= set(dir(sardonyx)) and not hasattr(sardonyx, "nothing")
"""


def run(program, *arguments, folder=None):
    done = subprocess.run([sys.executable, "-c", program, *arguments], cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done


def imported_by(*arguments, folder=None):
    modules = set(run(_COMMAND, *arguments, folder=folder).stderr.splitlines()[-1].split())
    assert "click" in modules
    return modules


@pytest.mark.parametrize("flag", ["--version", "--help"])
def test_version_and_help_import_no_command_and_no_library(flag):
    assert not imported_by(flag) & {"pyarrow", "pydantic", "rich", "yaml", "sardonyx.model", "sardonyx.cli.common"}


def test_match_imports_only_what_it_needs(tmp_path):
    (tmp_path / "queries.txt").write_text("/a")
    (tmp_path / "a.xml").write_text("<a/>")
    nanoseconds = pa.array([1_700_000_000_123_456_789], pa.timestamp("ns", "UTC"))  # PyArrow needs pandas for these
    pq.write_table(pa.table({"payload": ["<a/>"], "timestamp": nanoseconds}), tmp_path / "a.parquet")
    modules = imported_by("match", "-s", "queries.txt", "--json", "--nodes", "a.xml", "a.parquet", folder=tmp_path)
    assert not modules & {"numpy", "pandas", "rich", "xmlschema", "sardonyx.cli.run"}


def test_convert_imports_only_what_it_needs(tmp_path):
    (tmp_path / "a.xml").write_text("<a><b c='1'/><b c='2'/></a>")
    modules = imported_by("convert", "a.xml", "--linked", "-o", "tables/", folder=tmp_path)
    assert not modules & {"numpy", "pandas", "rich", "xmlschema", "sardonyx.cli.match"}


@pytest.mark.parametrize(
    ("program", "expected"),
    [("bin/sardonyx", True), ("lib/sardonyx/__main__.py", True), ("sardonyx/job.py", False), ("-c", False)],
)
def test_a_script_that_calls_main_keeps_numpy_and_pandas(program, expected, monkeypatch):
    words = [program, "match"]
    monkeypatch.setattr(startup, "sys", SimpleNamespace(argv=words, orig_argv=["python", *words], modules={}))
    assert startup.is_whole_process() == expected


def test_several_threads_may_be_the_first_to_use_the_package():
    run(_THREADS)


@pytest.mark.parametrize(("words", "completed"), [("ma", "match"), ("match --js", "--json"), ("index bu", "build")])
def test_the_shell_completes_commands_and_options(words, completed):
    asked = {"COMP_WORDS": f"sardonyx {words}", "COMP_CWORD": str(len(words.split()))}
    result = CliRunner().invoke(main, prog_name="sardonyx", env={"_SARDONYX_COMPLETE": "bash_complete", **asked})
    assert (result.exit_code, result.output) == (0, f"plain,{completed}\n")


@pytest.mark.parametrize("texts", [[], ["a", "", "x" * 40]])
def test_the_lengths_of_string_views(texts):
    assert columnar._lengths(pa.array(texts, pa.string_view())).to_pylist() == list(map(len, texts))
