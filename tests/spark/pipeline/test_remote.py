"""Input, subscriptions, checkpoints and results on a file system that only Hadoop reaches."""

from __future__ import annotations

import gzip
import json
import os
import random
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Limits, read_documents
from sardonyx.errors import SettingsError, SubscriptionFileError
from sardonyx.generations import clean, publish_generation
from sardonyx.spark import PipelineSettings, match_each_batch, prepare, record_rows, run_pipeline
from tests.spark.spark_support import configured, contents, drop, in_folder
from tests.support.containers import FILES
from tests.support.storage import lose_local_disk, mount

JOIN = "/order->o[sku->a] JOIN{a = b, INF} /ship->s[sku->b]"
KILLED = """
import os, signal, sys
from sardonyx.spark import PipelineSettings, run_pipeline
run_pipeline(PipelineSettings.model_validate_json(open(sys.argv[1]).read()), lambda _: os.killpg(0, signal.SIGKILL))
"""
"""Dies with its JVM when a batch is written, and Spark has not committed it."""


@pytest.fixture
def lake(spark, tmp_path):
    """The URI of `tmp_path`."""
    uri, settings = mount(tmp_path)
    with configured(spark, settings):
        yield uri


def new_driver(folder: Path, settings: dict, *, killed: bool = False) -> None:
    """Run a pipeline in a process with an empty working directory and an empty temporary one."""
    for name in ("work", "tmp"):
        (folder / name).mkdir(parents=True)
    drop(folder, "pipeline.yaml", json.dumps(settings))
    program = ["-c", KILLED] if killed else ["-m", "sardonyx", "run", "--config"]
    environment = os.environ | {"TMPDIR": str(folder / "tmp"), "AWS_EC2_METADATA_DISABLED": "true"}
    environment.setdefault("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1")
    command = [sys.executable, *program, str(folder / "pipeline.yaml")]
    done = subprocess.run(command, cwd=folder / "work", env=environment, start_new_session=True, check=False)
    assert done.returncode == (-signal.SIGKILL if killed else 0)
    assert contents(folder / "work") == {}


class Shop:
    """Compressed dumps of orders and shipments for a pipeline, and what a broker makes of them."""

    def __init__(self, uri: str, put: Callable[[str, bytes], object], spark: dict[str, str]) -> None:
        self._put, self._broker, self._expected = put, Broker(), []
        self._folder = f"{uri.removeprefix('file://')}/in"
        self.settings = {
            "source": {"path": f"{uri}/in", "record": "order|ship", "timestamp": "timestamp_seconds(0)"},
            "subscriptions": f"{uri}/subscriptions",
            "dtd": f"{uri}/shop.dtd",
            "sink": {"path": f"{uri}/out", "format": "json"},
            "checkpoint": f"{uri}/the state",
            "spark": spark,
        }
        put("shop.dtd", b'<!ENTITY sku "K">')
        self.subscribe("shipped", JOIN, "xscl")

    def subscribe(self, name: str, query: str, language: str = "xpath") -> None:
        self._broker.register(name, query, language=language)
        row = {"subscription_id": name, "query": query, "language": language}
        self._put(f"subscriptions/{name}.jsonl", json.dumps(row).encode())

    def dump(self, name: str, element: str) -> None:
        records = [f"<{element}><sku>&sku;{number}</sku></{element}>" for number in range(300)]
        self._put(f"in/{name}", content := gzip.compress(f"<all>{''.join(records)}</all>".encode()))
        now = datetime.fromtimestamp(0, UTC)
        found = read_documents(content, name=name, record=element, dtd='<!ENTITY sku "K">')
        documents = [in_folder(self._folder, replace(each, timestamp=now)) for each in found]
        self._expected += [(each.notification_id, each.result) for each in self._broker.publish_many(documents)]

    def check(self, results: list[bytes], count: int) -> None:
        rows = [json.loads(line) for file in results for line in file.splitlines()]
        assert sorted((row["notification_id"], row.get("result")) for row in rows) == sorted(self._expected)
        assert len(rows) == count


@pytest.mark.parametrize("process", ["same", pytest.param("new", marks=pytest.mark.soak)])
def test_a_new_driver_with_an_empty_disk_continues(spark, tmp_path, process):
    data = tmp_path / "lake"
    uri, hadoop = mount(data)
    submitted = {f"spark.hadoop.{name}": value for name, value in hadoop.items()}
    shop = Shop(uri, lambda name, content: drop((data / name).parent, Path(name).name, content), submitted)
    shop.subscribe("orders", "/order")
    shop.dump("day0.xml.gz", "order")
    with configured(spark, hadoop):
        run_pipeline(PipelineSettings(**shop.settings), spark=spark)
    for commit in list(data.glob("the state/commits/*")):
        commit.unlink()
    shop.subscribe("later", "/*")  # not for the replayed batch
    shop.dump("day1.xml.gz", "ship")
    if process == "new":
        new_driver(tmp_path / "driver", shop.settings)
    else:
        lose_local_disk()
        with configured(spark, hadoop):
            run_pipeline(PipelineSettings(**shop.settings), spark=spark)
    shop.check([file.read_bytes() for file in data.glob("out/*/part-*")], 900)


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_drivers_are_killed_and_replaced_on_s3(tmp_path):
    from tests.support.servers import s3

    with s3.running() as (bucket, settings):
        shop = Shop(f"s3a://{bucket.name}", lambda name, content: bucket.put_object(Key=name, Body=content), settings)
        shop.subscribe("orders", "/order")
        shop.dump("day0.xml.gz", "order")
        new_driver(tmp_path / "first", shop.settings, killed=True)
        shop.subscribe("later", "/*")
        shop.dump("day1.xml.gz", "ship")
        new_driver(tmp_path / "second", shop.settings)
        bucket.Object("in/day0.xml.gz").delete()
        shop.dump("day2.xml.gz", "ship")
        settings["spark.master"] = "local-cluster[1,1,1024]"
        new_driver(tmp_path / "third", shop.settings)
        parts = [file for file in bucket.objects.filter(Prefix="out/") if "/part-" in file.key]
        shop.check([file.get()["Body"].read() for file in parts], 1500)


def test_subscriptions_of_every_kind_are_read_from_a_uri(lake, tmp_path):
    drop(tmp_path, "a b.txt", "/a\n/[\n")
    drop(tmp_path, "broken.yaml", "{")
    population = prepare(f"{lake}/a b.txt")
    assert [letter.source for letter in population.refused] == [f"{lake}/a b.txt:2"]
    drop(tmp_path, "saved.sdx", Path(population.generation.path).read_bytes())
    publish_generation(Broker.load(tmp_path / "saved.sdx"), tmp_path / "copied")
    for name in ("saved.sdx", "copied"):
        assert Broker.load(prepare(f"{lake}/{name}").generation.path).match("<a/>") == ["1"]
        with pytest.raises(SettingsError, match="an index already"):
            prepare(f"{lake}/{name}", dtd="<!ELEMENT a EMPTY>")
    for name in ("missing.txt", "broken.yaml"):
        with pytest.raises(SubscriptionFileError, match=f"{lake}/{name}"):
            prepare(f"{lake}/{name}")
    with pytest.raises(SettingsError, match=f"dtd: {lake}/missing.dtd"):
        prepare([], dtd=f"{lake}/missing.dtd")


def test_a_stream_follows_generations_that_are_published_to_a_uri(spark, lake):
    broker, counts = Broker(), []

    def write(matched, _batch_id):
        counts.append(len(matched.first().matches.notifications))

    for number, batch_id in enumerate((0, 0, 1)):
        broker.register(str(number), "/a")
        publish_generation(broker, f"{lake}/generations")
        assert len(clean(f"{lake}/generations", keep=0)) == (number == 2)
        each = match_each_batch(f"{lake}/generations", f"{lake}/state", write, payload="xml", document_id="xml")
        each(spark.sql("SELECT '<a/>' AS xml"), batch_id)
    assert counts == [1, 1, 3]


@pytest.mark.parametrize("record", ["ship", None])
def test_remote_files_give_the_rows_of_local_ones(spark, tmp_path, record):
    uri, options = mount(tmp_path)
    noise = random.Random(0)
    dump = f"<all>{''.join(f'<ship>{noise.random()}</ship>' for _ in range(3000))}</all>".encode()
    files = FILES | {"a dump%20é": dump, "dump.gz": gzip.compress(dump), "empty": b"", "even": b"<ship/>".ljust(4096)}
    files["broken early"] = b"<all></b>" + dump
    for name, content in files.items():
        drop(tmp_path, name, content)
        os.utime(tmp_path / name, (0, 0))
    paths = [(root, f"{root}/{name}") for name in [*files, "missing"] for root in (uri, str(tmp_path))]
    paths.append(("unknown", "unknown://lake/file"))
    listed = spark.createDataFrame(paths, "root string, path string").selectExpr("*", "array(1) AS `a.b`").coalesce(1)
    with configured(spark, {"spark.sql.execution.arrow.maxRecordsPerBatch": "7"}):
        rows = record_rows(listed, record, limits=Limits(document_bytes=5000), options=options).collect()

    def below(root: str) -> list[tuple]:
        own = (row for row in rows if row.root == root)
        return [(row.path.removeprefix(root), *row[2:5], row.error and row.error.kind) for row in own]

    assert below(uri) == below(str(tmp_path))
    assert len(below(uri)) > (6000 if record else len(files))
    assert [row[-1] for row in below("unknown")] == ["source"]


def test_an_io_error_fails_the_task_and_is_no_dead_letter(spark, lake, tmp_path):
    spark.sql("SELECT concat('<all>', repeat('<r/>', 100000), '</all>')").write.text(f"{lake}/in")
    (file,) = tmp_path.glob("in/part-*")
    file.write_bytes(file.read_bytes().replace(b"<r/></all>", b"<x/></all>"))  # Hadoop has kept a checksum
    with pytest.raises(Exception, match=f"cannot read {lake}/in/part.*Checksum"):
        record_rows(spark.read.load(f"{lake}/in", "binaryFile").select("path"), "r").count()
    with configured(spark, {"spark.sql.files.ignoreCorruptFiles": "true"}):
        rows = record_rows(spark.read.load(f"{lake}/in", "binaryFile").select("path"), "r")
        assert rows.where("error IS NOT NULL").count() == 1


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_a_remote_file_of_twice_the_heap_is_split(tmp_path):
    uri, options = mount(tmp_path)
    drop(tmp_path, "s.txt", "/r[@last]\n")
    drop(tmp_path / "in", "big.xml", "<all>")
    with open(tmp_path / "in" / "big.xml", "ab") as file:
        file.writelines(b"<r>%b</r>" % (b"x" * 10_000) for _ in range(220_000))
        file.write(b"<r last=''/></all>")
    settings = {
        "source": {"path": f"{uri}/in", "record": "r", "options": options},
        "subscriptions": str(tmp_path / "s.txt"),
        "sink": {"path": str(tmp_path / "out"), "format": "json"},
        "checkpoint": str(tmp_path / "state"),
        "spark": {"spark.driver.memory": "1g"},
    }
    new_driver(tmp_path / "driver", settings)
    (tmp_path / "in" / "big.xml").unlink()
    (row,) = [line for part in tmp_path.glob("out/*/part-*") for line in part.read_text().splitlines()]
    assert json.loads(row)["document_id"] == "big.xml#220000"
