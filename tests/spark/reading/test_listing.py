"""Which files `read` finds, and when it opens S3 without Hadoop."""

from __future__ import annotations

import os
import pickle
from pathlib import Path

import pytest
from pyarrow import fs

pytest.importorskip("pyspark")
from sardonyx.errors import SettingsError
from sardonyx.spark.sources.access import _s3, s3_arguments
from sardonyx.spark.sources.listing import find_splits, located
from sardonyx.spark.sources.options import idle_options
from sardonyx.spark.sources.skipped.checks import _REASONS
from sardonyx.spark.sources.skipped.connect import StorageCheck, report_skipped_files
from sardonyx.spark.sources.storage import ArrowStorage, LocalStorage


@pytest.fixture(params=["", "store://"])
def names(request, tmp_path, monkeypatch):
    """Lists relative paths, or the URIs of an object store whose buckets are in the working directory."""
    monkeypatch.chdir(tmp_path)
    scheme = request.param
    storage = ArrowStorage(fs.SubTreeFileSystem(str(tmp_path), fs.LocalFileSystem())) if scheme else LocalStorage()
    return lambda *paths, warn=print: [
        split.name[len(scheme) :] for split in find_splits(storage, [scheme + path for path in paths], warn)
    ]


def create(*paths: str, text: str = "") -> None:
    for path in map(Path, paths):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def test_folders_and_patterns(names):
    create(*(files := ["in/_a.xml", "in/b %41.txt", "in/d [1]/c.xml", "in/e/f/is_SUCCESS"]))
    create("in/.hidden.xml", "in/_SUCCESS", "in/_temporary/0/a.xml", "in/a.xml._COPYING_", "in/e_$folder$")
    warnings = []
    assert names("in", warn=warnings.append) == names("in/") == names("in/*") == names("in", "in/e") == files
    assert [".hidden.xml" in warning for warning in warnings] == [True, False]
    assert "unfinished files of writers are left out: 2," in warnings[1]
    assert names("in/**/*.xml") == files[::2]
    assert names("in/{e/f,_a.xml}") == names("in/**/{e/f,_a.xml}") == files[::3]
    assert names("in/*.{txt,xml}") == files[:2]
    assert names("in/d [1]") == names("in/d [1]/*.xml") == names("in/[a-d]*/?.xml") == files[2:3]
    assert names("in/.hidden.xml") == ["in/.hidden.xml"]
    for path in ("out", "in/*.json", "in/**/*.json"):
        with pytest.raises(FileNotFoundError, match="no such document"):
            names(path)


def test_links_to_nothing_and_pipes_are_reported(tmp_path):
    (tmp_path / "link").symlink_to("gone")
    os.mkfifo(tmp_path / "pipe")
    for path in (tmp_path.as_uri(), f"{tmp_path}/*"):
        assert [bool(split.error) for split in find_splits(LocalStorage(), [path], print)] == [True, True]


def test_only_the_committed_files_of_a_streaming_sink_count(names):
    create(*(files := [f"in/t/day=1/part-{number}.parquet" for number in range(4)]))
    for batch, file in zip(("8", "9.compact", "10", ".11.tmp"), files, strict=True):
        create(f"in/t/_spark_metadata/{batch}", text=f'v1\n{{"path": "file:///moved/{file}", "action": "add"}}')
    assert names("in") == names("in/t/day=1") == names("in/t/*/*.parquet") == files[1:3]


@pytest.mark.parametrize("log", ["_delta_log/0.json", ".hoodie/hoodie.properties", "metadata/v1.metadata.json"])
def test_tables_with_a_transaction_log_are_refused(names, log):
    create(file := "in/t/day=1/a.parquet", f"in/t/{log}")
    for path in ("in", "in/t", *(() if "metadata" in log else ("in/t/day=1", "in/t/*/*.parquet"))):
        with pytest.raises(SettingsError, match="in/t is a table of"):
            names(path)
    assert names(file) == [file]


def test_s3_is_opened_directly_only_with_settings_that_pyarrow_has():
    keys = {"access.key": "a", "secret.key": "s"}
    given = keys | {"endpoint": "http://127.0.0.1:1/", "path.style.access": "true", "threads.max": "9"}
    assert s3_arguments(given | {"bucket.lake.secret.key": "own", "bucket.other.proxy.host": "p"}, "lake") == {
        "access_key": "a",
        "secret_key": "own",
        "session_token": None,
        "region": "us-east-1",
        "endpoint_override": "127.0.0.1:1",
        "scheme": "http",
        "force_virtual_addressing": False,
        "request_timeout": 200,
        "connect_timeout": 30,
        "attempts": 21,
    }
    patient = {"connection.timeout": "5m", "connection.establish.timeout": "7000", "retry.throttle.limit": "50"}
    assert list(s3_arguments(given | patient, "lake").values())[-3:] == [300, 7, 51]
    others = ("proxy.host", "encryption.algorithm", "aws.credentials.provider", "bucket.lake.assumed.role.arn")
    for settings in ({}, keys, given | {"secret.key": ""}, *(given | {name: "x"} for name in others)):
        assert s3_arguments(settings, "lake") is None


@pytest.mark.parametrize("storage", [LocalStorage(), ArrowStorage(fs.LocalFileSystem())])
@pytest.mark.parametrize(("pattern", "options"), [("**/*.xml", {}), ("", {"pathGlobFilter": "*.{xml,gz}"})])
def test_skipped_files_are_named_without_a_jvm(tmp_path, monkeypatch, storage, pattern, options):
    def found():
        reasons = {text: reason for reason, text in _REASONS.items()}
        return {os.path.relpath(path): reasons[text] for path, text in checker.check().items()}

    monkeypatch.chdir(tmp_path)
    create("a.xml", "a.txt", "_b.xml", "_b.txt", "_SUCCESS", "_old/c.xml", "_day=1/d.xml", text="<a/>")
    create("deep/empty.xml")
    for file in tmp_path.rglob("*"):
        os.utime(file, (1, 1))
    checker = StorageCheck(object(), storage, [located(storage, f"{tmp_path}/{pattern}")], options)
    hidden = {"_b.xml": "hidden", "_old": "hidden"}
    assert found() == hidden | {"deep/empty.xml": "empty"}
    create("a.xml", "a.txt", "new.xml", "deep/empty.xml", text="<b/>")
    assert found() == hidden | {"a.xml": "rewritten", "deep/empty.xml": "rewritten"}


def test_a_worker_keeps_the_retries_for_s3(monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    attempts, strategy = [], fs.AwsStandardS3RetryStrategy
    shipped = pickle.dumps(_s3(s3_arguments({"access.key": "a", "secret.key": "s", "endpoint": "127.0.0.1:1"}, "lake")))
    monkeypatch.setattr(fs, "AwsStandardS3RetryStrategy", lambda count: attempts.append(count) or strategy(count))
    assert isinstance(pickle.loads(shipped), fs.S3FileSystem)
    assert attempts == [21]


def test_options_without_effect_are_named():
    options = dict.fromkeys(["rowTag", "pathGlob", "maxFilesPerTrigger", "PATHGLOBFILTER", "fs.s3a.endpoint"], "1")
    assert list(idle_options(options, streaming=False)) == ["rowTag", "pathGlob", "maxFilesPerTrigger"]
    assert list(idle := idle_options(options, streaming=True)) == ["rowTag", "pathGlob"]
    assert idle["rowTag"] == "the option rowTag has no effect: use record"


def test_a_session_that_cannot_list_a_storage_says_so(caplog):
    report_skipped_files(object(), None, ["hdfs://lake/in"], {}, streaming=False)
    assert "in hdfs://lake/in, this session needs the argument filesystem" in caplog.text
