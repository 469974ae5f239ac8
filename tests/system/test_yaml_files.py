"""Every reader of settings refuses a repeated key, reads the same encodings, and gives the same advice."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from sardonyx import Broker, BrokerSettings, Fields
from sardonyx.cli.run import read_settings
from sardonyx.errors import SettingsError, SubscriptionFileError
from sardonyx.profiles import Profile
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.service.settings import ServiceSettings
from sardonyx.system.yaml_files import load

NO_OPTIONS = dict.fromkeys(
    ["source", "source_format", "source_options", "sink", "sink_format", "sink_options", "record", "stream"]
)
SERVICE = "streams:\n  zürich:\n    profile: cap\n"
# For each reader: a file whose second line is indented by two spaces, and how to get "zürich" from it.
READERS = {
    "fields": ("fields:\n  zürich: /a\n", lambda path: Fields.read(path).schema.names[0]),
    "pipeline": ("source:\n  path: zürich\n", lambda path: read_settings(path, NO_OPTIONS)["source"]["path"]),
    "service": (SERVICE, lambda path: next(iter(ServiceSettings.read(path).streams))),
    "publishing": (SERVICE, lambda path: next(iter(PublishingSettings.read(path).streams))),
    "site": (
        "clusters:\n  a: {bootstrap.servers: zürich}\nsite: a\n",
        lambda path: SiteSettings.read(path).cluster()["bootstrap.servers"],
    ),
    "profile": (
        "document:\n  id: /a\ntitle: zürich\nabout: b\n",
        lambda path: Profile.load(str(path.parent)).title,
    ),
    "subscriptions": ("subscriptions:\n  - {id: zürich, query: /a}\n", lambda path: next(iter(Broker.open(path)))),
}
REFUSALS = (SettingsError, SubscriptionFileError)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "profile.yaml"


@pytest.mark.parametrize("reader", READERS)
def test_a_repeated_key_is_refused(reader, path):
    text, read = READERS[reader]
    path.write_text(text + text, encoding="utf-8")
    with pytest.raises(REFUSALS, match=f"'{text.partition(':')[0]}' occurs twice") as raised:
        read(path)
    assert str(path) in str(raised.value)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("reader", READERS)
def test_the_encodings_of_editors_are_read(reader, encoding, path):
    text, read = READERS[reader]
    path.write_text(text, encoding=encoding, newline="\r\n")
    assert read(path) == "zürich"


@pytest.mark.parametrize(
    ("change", "remedy"),
    [
        (lambda text: text.replace("\n  ", "\n\t", 1), "Indent with spaces"),
        (lambda text: f"```yaml\n{text}```\n", "Remove the lines with Markdown's"),
        (lambda text: f"{text}a:\u00a0b\nc: d\n", "ordinary space|no-break spaces"),
        (lambda text: f"{text}a: @b\n", "in quotes"),
        (lambda text: f"{text}a: \x01\n", "without control characters"),
    ],
    ids=["tab", "fence", "no-break space", "unquoted", "control character"],
)
@pytest.mark.parametrize("reader", READERS)
def test_a_fault_of_pasting_is_named(reader, change, remedy, path):
    text, read = READERS[reader]
    path.write_text(change(text).replace("\na:", "\nnamespaces:"), encoding="utf-8")
    with pytest.raises(REFUSALS, match=remedy):
        read(path)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"streams:\n  a: {}\n  b: {}\n  'a': {}\n", r"'a' occurs twice\n.*line 4"),
        (b"streams:\n  a:\n    sources:\n      - {url: a, url: b}\n", "'url' occurs twice"),
        (b"streams:\n  a: {<<: {keep_days: 1, keep_days: 2}}\n", "'keep_days' occurs twice"),
        (b"streams:\n  a: {<<: {keep_days: 1}, <<: {profile: cap}}\n", "(?s)'<<' occurs twice.*Merge several"),
        (b"streams: {7: {}, 07: {}}\n", "'07' occurs twice"),
        ("streams: {zürich: {}}\n".encode("cp1252"), "another encoding. Save the file as UTF-8"),
        ("streams: {}\n".encode("utf-16-le"), "Save the file as UTF-8, without control characters"),
        (b"port: 2026-13-01\n", "cannot be read: month must be"),
        (b"on: true\n", "is not a setting"),
        (b"- port\n", "must be a mapping"),
    ],
)
def test_a_wrong_file_of_settings(content, message, path):
    path.write_bytes(content)
    with pytest.raises(SettingsError, match=message):
        ServiceSettings.read(path)


@pytest.mark.parametrize("password", ["@hunter2", "*hunter2", "!hunter2", "!hunter2!x"])
def test_a_faulty_line_is_not_quoted(password, path):
    path.write_text(f"site: a\nclusters:\n  a:\n    sasl.password: {password}\n")
    with pytest.raises(SettingsError, match=r"(?s)line 4.*Put a value in quotes") as raised:
        SiteSettings.read(path)
    assert "hunter2" not in str(raised.value)


def test_merged_keys_may_be_overridden():
    # The mapping `b` is merged into `c` before its own value is built.
    merged = load("a: &a {x: 1, y: 1}\nlater: [[&b {<<: *a, y: 2}]]\nc: {<<: [*b, {z: 3}], x: 3}")
    assert (merged["later"], merged["c"]) == ([[{"x": 1, "y": 2}]], {"x": 3, "y": 2, "z": 3})


def test_a_repeated_name_in_the_environment_is_refused(monkeypatch):
    monkeypatch.setenv("SARDONYX_LIMITS", '{"depth": 5, "depth": 6}')
    with pytest.raises(SettingsError, match="SARDONYX_LIMITS: the name 'depth' occurs twice"):
        BrokerSettings.from_environment()


@pytest.mark.parametrize("form", ["tuples", "tsv", "tsv with a blank row", "parquet"])
def test_a_prefix_that_json_binds_twice_refuses_only_its_row(form, tmp_path):
    twice = '{"p": "urn:a", "p": "urn:b"}'
    rows = [("twice", "/p:a", "xpath", twice), ("good", "/p:a", "xpath", '{"p": "urn:a"}'), ("bad", "/[", "xpath", "")]
    names = ("id", "query", "language", "namespaces")
    source = tmp_path / f"s.{form.split()[0]}"
    if form == "tuples":
        source = rows
        places = [None, None]
    elif form == "parquet":
        pq.write_table(pa.table(list(zip(*rows, strict=True)), names), source)
        places = [f"{source}: row 0", f"{source}: row 2"]
    else:
        source.write_text("\n".join(map("\t".join, [names, *rows])) + ("\n\t\n" if "blank" in form else "\n"))
        places = [f"{source}:2", f"{source}:4"]
    broker = Broker()
    refused = {letter.subscription_id: letter for letter in broker.register_many(source).refused}
    assert list(broker) == ["good"]
    assert "namespaces: the name 'p' occurs twice in one object; put its URIs" in refused["twice"].message
    assert [refused["twice"].source, refused["bad"].source] == places
