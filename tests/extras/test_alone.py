"""Each extra serves its feature in an environment that has nothing else."""

import json
import shutil
import time
import tomllib
from contextlib import closing, contextmanager

import httpx2
import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from asn1crypto.cms import ContentInfo
from pyiceberg.catalog.sql import SqlCatalog
from pypdf import PdfWriter

from tests.support.environments import Environment, packed_wheel
from tests.support.queues import Queue
from tests.support.servers import kafka
from tests.support.servers.message_brokers import RabbitMQ
from tests.support.servers.smtp import mail_server

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1200)]

ORDER = b"<order total='250'><at>2026-05-04T10:00:00+02:00</at></order>"
QUERY = "/order[@total > 100]"
TRIED = set()


def extras(*names):
    TRIED.update(names)
    return pytest.mark.parametrize("extra", names)


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    return packed_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def rabbitmq(tmp_path_factory):
    with RabbitMQ(tmp_path_factory.mktemp("rabbitmq")) as broker:
        yield broker


@pytest.fixture
def alone(wheel, extra, tmp_path):
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "o.xml").write_bytes(ORDER)
    (tmp_path / "s.csv").write_text(f"subscription_id,query\nbig,{QUERY}\n")
    platform = ["pyspark"] if extra == "spark-provided" else []
    yield Environment(tmp_path, f"{wheel}[{extra}]", *platform)
    shutil.rmtree(tmp_path / "venv")


def until(is_true):
    deadline = time.monotonic() + 240
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.2)


@contextmanager
def service(alone, endpoint, **settings):
    """A client of a service whose subscription notifies the channel `out`."""
    (alone.folder / "service.yaml").write_text(json.dumps({"port": 0, "allowed_networks": ["127.0.0.0/8"], **settings}))
    with alone.running("serve --config service.yaml") as process:
        url, sign_in = (process.stdout.readline().split()[-1] for _ in range(2))
        headers = {"Authorization": f"Bearer {(alone.folder / 'sardonyx-data' / 'key').read_text().strip()}"}
        with httpx2.Client(base_url=url, headers=headers, timeout=120, trust_env=False) as client:
            client.put("/v1/endpoints/e", json={"channel": "out", **endpoint}).raise_for_status()
            client.put("/v1/subscriptions/big", json={"query": QUERY, "endpoint": "e"}).raise_for_status()
            assert "<html" in client.get(sign_in, follow_redirects=True).raise_for_status().text
            yield client


def test_every_extra_is_tried(repository):
    declared = tomllib.loads((repository / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    assert declared.keys() - TRIED == {"dev"}  # these tests run in it


@extras("")
def test_matching_needs_no_extra(alone):
    assert alone.python("import sardonyx; print(sardonyx.__file__)").startswith(str(alone.folder))
    alone.sardonyx("match -s s.csv in -f at:timestamp=/order/at -o out.parquet")
    (row,) = pq.read_table(alone.folder / "out.parquet").to_pylist()
    assert (row["subscription_ids"], row["at"].hour) == (["big"], 8)
    assert "total" in alone.sardonyx("explain -s s.csv --subscription-id big in/o.xml")
    assert "geneva" in alone.sardonyx("route demo")


@extras("wrappers")
def test_an_encrypted_pdf_file_inside_a_signed_file(alone):
    writer = PdfWriter()
    writer.add_attachment("o.xml", ORDER)
    writer.encrypt("", "owner", algorithm="AES-256")
    writer.write(alone.folder / "o.pdf")
    content = {"content_type": "data", "content": (alone.folder / "o.pdf").read_bytes()}
    signed = {"version": "v1", "digest_algorithms": [], "encap_content_info": content, "signer_infos": []}
    (alone.folder / "o.p7m").write_bytes(ContentInfo({"content_type": "signed_data", "content": signed}).dump())
    assert "big" in alone.sardonyx("match -s s.csv o.p7m")


@extras("xsd")
def test_a_schema(alone):
    schema = '<schema xmlns="http://www.w3.org/2001/XMLSchema"><element name="day" type="date"/></schema>'
    (alone.folder / "day.xsd").write_text(schema)
    assert 'type: "date"' in alone.sardonyx("fields day.xsd")


@extras("xlsx")
def test_a_workbook(alone):
    workbook = openpyxl.Workbook()
    workbook.active.append(["subscription_id", "query"])
    workbook.active.append(["big", QUERY])
    workbook.save(alone.folder / "s.xlsx")
    assert "big" in alone.sardonyx("match -s s.xlsx in")


@extras("delta")
def test_a_delta_table(alone):
    alone.python("import deltalake, pyarrow.csv; deltalake.write_deltalake('rules', pyarrow.csv.read_csv('s.csv'))")
    assert "big" in alone.sardonyx("match -s rules in")


@extras("iceberg")
def test_an_iceberg_table(alone):
    rows = pa.table({"subscription_id": ["big"], "query": [QUERY]})
    with closing(SqlCatalog("lake", uri="sqlite://", warehouse=alone.folder.as_uri())) as catalog:
        catalog.create_namespace("shop")
        table = catalog.create_table("shop.rules", rows.schema)
        table.append(rows)
    assert "big" in alone.sardonyx(f"match -s {table.metadata_location.removeprefix('file://')} in")


@extras("dtd", "workloads")
def test_a_dtd(alone):
    declarations = "<!ELEMENT order (at+)><!ELEMENT at (#PCDATA)><!ATTLIST order total CDATA #REQUIRED>"
    (alone.folder / "o.dtd").write_text(f"{declarations}<!ENTITY much '250'>")
    (alone.folder / "o.xml").write_text("<order total='&much;'/>")
    assert "big" in alone.sardonyx("match -s s.csv --dtd o.dtd o.xml")
    alone.sardonyx("workload make o.dtd -o made -q 3")
    assert any((alone.folder / "made").rglob("*.xml"))


@extras("plots")
def test_a_plot(alone):
    alone.sardonyx("index build -s s.csv -o s.sdx")
    alone.sardonyx("index info s.sdx --plot s.png")
    assert (alone.folder / "s.png").read_bytes().startswith(b"\x89PNG")


@extras("store")
def test_a_store(alone, database):
    program = f"""
        from sardonyx import read_documents
        from sardonyx.store import Store
        for url in ("s.db", {database!r}):
            with Store(url) as store:
                store.register_many([("big", {QUERY!r})])
                store.publish(list(read_documents("in/o.xml")), store.broker())
                print(*(each.subscription_id for _, each in store.notifications()))
    """
    assert alone.python(program).split() == ["big"] * 2


@extras("relational")
def test_matching_in_sql(alone, database):
    for url in ("s.db", database):
        alone.sardonyx(f"relational register {url} -s s.csv")
    alone.sardonyx(f"relational install {database}")
    program = f"""
        from sardonyx.relational import Matcher
        from sardonyx.store import Store
        for url, copy in (("s.db", None), ("s.db", "duckdb"), ({database!r}, None)):
            with Store(url) as store:
                print(*Matcher(store, copy).match_batch([{ORDER!r}]).ids()[0])
    """
    assert alone.python(program).split() == ["big"] * 3


@extras("service", "channels")
def test_a_service_that_sends_mail(alone):
    recipient = {"recipient": "me@example.org"}
    with mail_server() as mailbox, service(alone, recipient, channels={"out": {"url": mailbox.url()}}) as client:
        alone.sardonyx(f"publish --url {client.base_url} --stream shop in")
        until(lambda: mailbox.mails)
        assert "big" in mailbox.mails[0].text
        assert "sardonyx_" in client.get("/metrics").text


@extras("mqtt", "amqp091", "amqp10", "stomp")
def test_a_service_between_two_queues(alone, extra, rabbitmq):
    source, target = Queue(rabbitmq, extra).create(), Queue(rabbitmq, extra).create(to_take=True)
    settings = {"streams": {"shop": {"sources": [source.source()]}}, "channels": {"out": target.channel()}}
    with service(alone, {}, **settings) as client:
        # An MQTT topic keeps nothing until the source has subscribed.
        until(lambda: source.put([ORDER]) or "big" in client.get("/v1/notifications").text)
        assert json.loads(target.take(1)[0])["subscription_id"] == "big"


@extras("kafka", "metrics")
def test_a_site(alone):
    (alone.folder / "kafka").mkdir()
    with kafka.running(alone.folder / "kafka") as servers:
        site = {"site": "oslo", "links": [], "clusters": {"oslo": {"bootstrap.servers": servers}}}
        (alone.folder / "oslo.yaml").write_text(json.dumps(site))
        alone.sardonyx("route topics oslo.yaml --create")
        with alone.running("route run oslo.yaml"):
            alone.sardonyx("route subscribe oslo.yaml -s s.csv --wait --timeout 240")
            assert "big" in alone.sardonyx("route explain oslo.yaml in/o.xml")


@extras("metrics")
def test_the_metrics_of_a_site(alone):
    port = kafka.free_port()
    program = f"""
        from urllib.request import urlopen
        from sardonyx.routing.kafka.admin.metrics import serve
        serve({port}, "oslo", lambda: dict(notifications=3), dict, host="127.0.0.1")
        print(urlopen("http://127.0.0.1:{port}/metrics").read().decode())
    """
    assert 'sardonyx_records_total{kind="notifications",site="oslo"} 3' in alone.python(program)


@extras("spark", "spark-provided")
def test_a_stream_that_joins_on_the_executors(alone):
    (alone.folder / "in" / "p.xml").write_text("<paid sum='250'/>")
    join = {
        "subscription_id": "paid",
        "language": "xscl",
        "query": "/order->o[@total->a] JOIN{a=b,INF} /paid->p[@sum->b]",
    }
    (alone.folder / "s.json").write_text(json.dumps([{"subscription_id": "big", "query": QUERY}, join]))
    pipeline = {"source": "in", "subscriptions": "s.json", "sink": "out", "checkpoint": "state", "cores": 1}
    (alone.folder / "pipeline.yaml").write_text(json.dumps(pipeline | {"joins_on": "executors"}))
    alone.sardonyx("run --config pipeline.yaml")
    assert sorted(pq.read_table(alone.folder / "out")["subscription_id"].to_pylist()) == ["big", "paid"]


@extras("docs")
def test_the_documentation_site(alone, repository):
    shutil.copytree(repository / "docs", alone.folder / "docs")
    shutil.copy(repository / "zensical.toml", alone.folder)
    alone.run("zensical", "build")
    assert "Sardonyx" in (alone.folder / "site" / "index.html").read_text()


@extras("bench")
def test_the_other_engines_and_the_plots_of_the_benchmarks(alone, repository):
    """Whole benchmarks take minutes each, so every package of the extra gets one small task."""
    (alone.folder / "benchmarks").symlink_to(repository / "benchmarks")
    program = f"""
        from pathlib import Path
        import zstandard
        from benchmarks.measure import Figure, machine, write
        from benchmarks.peers.mokaccino_percolator import MokaccinoPercolator
        from benchmarks.peers.saxon_loop import SaxonLoop
        from benchmarks.peers.xpath_loops import LOOPS
        queries = ["/invoice", {QUERY!r}]
        for match in (SaxonLoop(queries).match, *(loop(queries) for loop in LOOPS.values())):
            print(*match({ORDER!r}))
        percolator = MokaccinoPercolator(['/quote[name="B"]', '/quote[name="A"]'])
        print(*percolator.match(percolator.fields(b"<quote><name>A</name></quote>")))
        assert zstandard.decompress(zstandard.compress({ORDER!r})) == {ORDER!r}
        write([Figure("orders", "one", 1.0, "s")], dict(), Path("figures"), machine())
    """
    assert alone.python(program).split() == ["1"] * 4
    assert (alone.folder / "figures" / "orders.png").read_bytes().startswith(b"\x89PNG")
    assert "mokaccino" in alone.run("python", "-m", "benchmarks", "--help")
