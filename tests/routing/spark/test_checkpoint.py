"""The checkpoint folder of a site on Spark: whose it is, and where the next query begins."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from sardonyx.errors import GenerationError, SettingsError
from sardonyx.routing.kafka import SiteSettings
from sardonyx.spark.sinks.kafka import KafkaWriter, checkpoint_id
from sardonyx.spark.sites.checkpoint import SiteCheckpoint
from sardonyx.spark.sites.runner import SparkRunner
from sardonyx.spark.streams.upgrade import SiteInput, is_site_without_record, site_position
from sardonyx.system.storage import LocalFolder

SITE = SiteSettings(site="a", clusters={"a": {}})


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def log(*sources: object) -> str:
    return "\n".join(["v1", "{}", *map(json.dumps, sources)])


@pytest.mark.parametrize(
    "files",
    [
        {"offsets/0": log({"logOffset": 0})},
        {"offsets/0": log({"documents": {"0": 5}}), "commits/0": "v1"},
        {"population/index-1-ab.sdx": ""},
        {"sardonyx-site.json": '{"site": "b"}'},
    ],
)
def test_a_folder_of_somebody_else_is_refused(tmp_path: Path, files: dict[str, str]) -> None:
    write(tmp_path, files)
    before = set(tmp_path.rglob("*"))
    with pytest.raises(SettingsError, match="its own folder"):
        SparkRunner(SITE, tmp_path)
    assert set(tmp_path.rglob("*")) == before


def test_the_checkpoint_of_a_newer_release_is_refused(tmp_path: Path) -> None:
    write(tmp_path, {"sardonyx-stream.json": '{"format": 1000}'})
    with pytest.raises(GenerationError, match="a newer release"):
        SparkRunner(SITE, tmp_path)


def test_the_offsets_of_the_first_release_count_only_as_far_as_they_are_routed(tmp_path: Path) -> None:
    ends = {f"offsets/{batch}": log({"documents": {0: 3 + batch}}, {"link.a": {0: 40}}) for batch in range(2)}
    write(tmp_path, {"here/current": "", "wanted/current": "", "commits/0": "v1", **ends})
    home, inputs = LocalFolder(tmp_path), [SiteInput("here x", "documents", {0: 9}), SiteInput("b y", "link.a", {0: 2})]
    assert (is_site_without_record(home, "documents"), is_site_without_record(home, "other")) == (True, False)
    assert site_position(home, inputs, -1) == (1, {"here x": {0: 3}, "b y": {0: 2}})
    assert site_position(home, inputs[:1], 1) == (2, {}), "the site has lost a neighbour"
    SiteCheckpoint(home, SITE).detach(*site_position(home, inputs, 1))
    assert not is_site_without_record(home, "documents")
    assert SiteCheckpoint(home, SITE).position({checkpoint_id(home): 1}) == (2, {"here x": {0: 4}, "b y": {0: 2}})


def test_a_uri_that_cannot_be_opened_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(SettingsError, match="is a URI"):
        SparkRunner(SITE, Path("unknown://bucket/state"))
    with pytest.raises(SettingsError, match="is a URI"):
        KafkaWriter("unknown://bucket/state", "alerts", {})
    assert not list(tmp_path.iterdir())


def test_the_next_query_begins_after_the_last_committed_batch(tmp_path: Path) -> None:
    def position(committed: int) -> object:
        return SiteCheckpoint(tmp_path, SITE).position({checkpoint_id(tmp_path): committed})

    write(tmp_path, {"sardonyx-query-1/notes.txt": "not ours"})
    folder = SiteCheckpoint(tmp_path, SITE).begin(7, {"here x": {0: 1}, "b y": {0: 2}}).path
    assert position(6) == (7, {"here x": {0: 1}, "b y": {0: 2}})
    write(folder, {"offsets/0": log({"documents": {0: 3}}, {"link.a": {0: 4}}), "commits/0": "v1"})
    write(folder, {"offsets/1": 'v2\n{}\n1:{"link.a":{"0":6}}\n0:{"documents":{"0":5}}'})
    assert position(6) == position(7) == (8, {"here x": {0: 3}, "b y": {0: 4}})
    assert position(8) == (9, {"here x": {0: 5}, "b y": {0: 6}}), "Kafka has committed it, and Spark has not"
    assert position(12) == (13, {}), "Spark's log is lost"
    SiteCheckpoint(tmp_path, SITE).begin(13, {})
    assert not folder.exists()
    assert (tmp_path / "sardonyx-query-1" / "notes.txt").exists()


def test_what_a_detached_query_commits_does_not_count(tmp_path: Path) -> None:
    checkpoint = SiteCheckpoint(tmp_path, SITE)
    folder = checkpoint.begin(7, {"here x": {0: 1}}).path
    write(folder, {"offsets/0": log({"documents": {0: 900}})})
    checkpoint.detach(*checkpoint.position({}))
    write(folder, {"commits/0": "v1"})
    assert SiteCheckpoint(tmp_path, SITE).position({checkpoint_id(tmp_path): 6}) == (7, {"here x": {0: 1}})
