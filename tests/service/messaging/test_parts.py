"""Settings, names of messages without ids, and the reading of frames. These tests need no broker."""

import asyncio
import re
import sys

import proton
import pytest

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.service import ServiceSettings
from sardonyx.service.connectors.messaging.amqp10 import read_message
from sardonyx.service.connectors.messaging.redeliveries import Redeliveries
from sardonyx.service.connectors.messaging.stomp_frames import FrameReader, encode_frame
from tests.service.conftest import make
from tests.service.messaging.conftest import failure, following
from tests.support.servers.closing import stream_server

MQTT = {"mqtt": "mqtt://127.0.0.1:1", "topic": "t"}
SOURCES = {
    "paho": MQTT,
    "proton": {"amqp10": "amqp://127.0.0.1:1", "address": "q"},
    "pika": {"amqp091": "amqp://127.0.0.1:1/shop", "queue": "q", "username": "u"},
    "stomp": {"stomp": "stomp://127.0.0.1:1", "destination": "/queue/q"},
}


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"mqtt": "mqtt://me:s3cret@127.0.0.1"}, "use the settings username and password"),
        ({"mqtt": "mqtt://127.0.0.1?token=s3cret"}, "must be like mqtt://HOST:PORT"),
        ({"mqtt": "amqp://127.0.0.1"}, "must be like mqtt://HOST:PORT"),
        ({"mqtt": "mqtt://127.0.0.1:70000"}, "must be like mqtt://HOST:PORT"),
        ({"password": "s3cret"}, "needs a username"),
        ({"username": "me", "password": ["s3cret"]}, "password"),
        ({"certificate_file": "me.pem"}, "begin the URL with mqtts://"),
        ({"key_password": "s3cret"}, "need a certificate_file"),
        ({"topic": "a/#/b"}, "# the last one"),
        ({"topic": "a\nb"}, "no control characters"),
        ({"queue": "q"}, "settings such as queue need amqp091"),
    ],
)
def test_wrong_settings_of_a_source_are_refused_without_secrets(changes, message):
    with pytest.raises(SettingsError, match=re.escape(message)) as raised:
        ServiceSettings(streams={"s": {"sources": [MQTT | changes]}})
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize(
    ("channel", "message"),
    [
        (MQTT | {"topic": "a/+"}, "no wildcards"),
        (MQTT | {"version": "3.1.1"}, "version is not among its settings"),
        (MQTT | {"username": "me", "password": "${NOT_SET}"}, "needs the variable NOT_SET"),
        (MQTT | {"mqtt": "mqtts://127.0.0.1:1", "ca_file": "absent.pem"}, "absent.pem cannot be read"),
        (SOURCES["stomp"] | {"destination": "/topic/t"}, "even if it reaches nobody"),
        ({"amqp091": "amqp://127.0.0.1:1", "routing_key": "q"}, "needs a username"),
    ],
)
def test_a_service_does_not_start_with_a_wrong_channel(channel, message, tmp_path):
    with pytest.raises(SettingsError, match=message):
        make(tmp_path, channels={"c": channel})


def test_two_mqtt_connections_cannot_share_a_session():
    own = MQTT | {"client_id": "me"}
    streams = {"a": {"sources": [own]}}
    for other in ({"streams": streams | {"b": {"sources": [own | {"topic": "u"}]}}}, {"channels": {"c": own}}):
        with pytest.raises(SettingsError, match="has the client_id 'me' too"):
            ServiceSettings(**{"streams": streams} | other)
    ServiceSettings(streams=streams, channels={"c": own | {"mqtt": "mqtt://127.0.0.1:2"}, "d": MQTT, "e": MQTT})


def test_settings_show_no_secrets():
    login = {"mqtt": "mqtts://127.0.0.1:1", "username": "s3cret", "password": "s3cret", "key_password": "s3cret"}
    settings = ServiceSettings(streams={"s": {"sources": [MQTT | login | {"certificate_file": "me.pem"}]}})
    assert settings.streams["s"].sources[0].name == "mqtt:127.0.0.1:1/t"
    assert "s3cret" not in repr(settings)


def test_stomp_needs_no_library(monkeypatch):
    monkeypatch.setitem(sys.modules, "stomp", None)
    assert ServiceSettings(streams={"s": {"sources": [SOURCES["stomp"]]}}).streams["s"].sources[0].connector == "stomp"


@pytest.mark.parametrize("library", ["paho", "proton", "pika"])
def test_a_missing_library_names_its_extra(library, monkeypatch):
    monkeypatch.setitem(sys.modules, library, None)
    with pytest.raises(MissingExtraError, match=re.escape(f"pip install 'sardonyx[{next(iter(SOURCES[library]))}]'")):
        ServiceSettings(streams={"s": {"sources": [SOURCES[library]]}})


@pytest.mark.parametrize("library", SOURCES)
def test_a_server_of_another_protocol_is_reported(library, tmp_path):
    def answer(_reader, writer):
        writer.write(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    async def run():
        async with stream_server(await asyncio.start_server(answer, "127.0.0.1", 0)) as port:
            address = f"127.0.0.1:{port}"
            source = {key: value.replace("127.0.0.1:1", address) for key, value in SOURCES[library].items()}
            async with following(tmp_path, source, connects=False) as service:
                assert (await failure(service)).startswith(f"{address}: ")

    asyncio.run(run())


def _names(redeliveries, *payloads, again=False):
    return [redeliveries.name(each, is_redelivered=again) for each in payloads]


def test_equal_messages_keep_their_own_names_when_they_come_again():
    names = Redeliveries()
    first = _names(names, "a", "a", "b")
    names.connect()
    *same, further = _names(names, "a", "a", "b", "a", again=True)
    assert same == first
    assert len({*first, further}) == 4


def test_a_message_is_new_unless_it_is_flagged_and_its_equal_is_unconfirmed():
    names = Redeliveries()
    first = _names(names, "confirmed", "unflagged", "lost")
    names.acknowledge(first)
    names.confirm(first[:1])
    for later in (Redeliveries(names.to_save()), names):
        later.connect()
        again = [
            *_names(later, "confirmed", again=True),
            *_names(later, "unflagged"),
            *_names(later, "lost", again=True),
        ]
        assert [each in first for each in again] == [False, False, True]
    assert names.uncertain == 1


def test_without_a_reliable_flag_only_the_first_backlog_has_redeliveries():
    names = Redeliveries()
    first = _names(names, "early", "late", again=None)
    names.connect()
    assert _names(names, "early", again=None) == first[:1]
    names.catch_up()
    assert _names(names, "late", again=None) != first[1:]
    assert names.uncertain == 1


def test_content_that_recurs_is_repeated_rather_than_lost_if_its_acknowledgement_may_have_arrived():
    names = Redeliveries()
    first = _names(names, "a", "a")
    assert names.to_save() == ""
    names.acknowledge(first)
    names.connect()
    assert _names(names, "a", again=True)[0] not in first
    assert names.uncertain == 1


def test_a_redelivery_is_only_assumed_if_its_acknowledgement_was_sent():
    names = Redeliveries()
    first = _names(names, "acknowledged", "prefetched")
    names.acknowledge(first[:1])
    names.connect()
    assert (_names(names, "acknowledged", "prefetched", again=True), names.assumed) == (first, 1)


def test_an_orderly_end_also_saves_unacknowledged_content_that_recurs():
    names = Redeliveries()
    first = _names(names, "a", "a", "a")
    names.acknowledge(first[:1])
    restarted = Redeliveries(names.to_save_at_end())
    assert _names(restarted, "a", "a", again=True) == first[1:]
    assert restarted.to_save() == ""


@pytest.mark.parametrize("size", [1, 2, 7, 1000])
def test_stomp_frames_are_found_however_the_bytes_are_cut(size):
    stream = b"\nMESSAGE\r\ncontent-length:5\r\nid:a\\cb\r\n\r\n\0\n\n\0x\0\r\n\nRECEIPT\n\n\0MESSAGE\n\n\n<a/>\n\n\0"
    reader = FrameReader()
    frames = [frame for at in range(0, len(stream), size) for frame in reader.frames(stream[at : at + size])]
    assert [(each.cmd, each.headers.get("id"), each.body) for each in frames] == [
        ("MESSAGE", "a:b", b"\0\n\n\0x"),
        ("RECEIPT", None, b""),
        ("MESSAGE", None, b"\n<a/>\n\n"),
    ]


def test_stomp_headers_are_escaped_except_in_the_login():
    encoded = encode_frame("SEND", {"a:b": "ü\\n\r\n", "absent": None, "content-length": 9}, b"\0x")
    assert encoded == "SEND\na\\cb:ü\\\\n\\r\\n\ncontent-length:2\n\n\0x\0".encode()
    (frame,) = FrameReader().frames(encoded)
    assert (frame.headers["a:b"], frame.body) == ("ü\\n\r\n", b"\0x")
    assert encode_frame("CONNECT", {"passcode": "a:\\b"}) == b"CONNECT\npasscode:a:\\b\n\n\0"


def test_odd_stomp_headers_do_not_stop_the_reader():
    (frame,) = FrameReader().frames(b"MESSAGE\nid:first\nid:second\nno colon\npath:c:\\temp\nlatin:\xfc\nempty:\n\n\0")
    assert frame.headers == {"id": "first", "path": "c:\\temp", "latin": "\ufffd", "empty": ""}


def test_the_bodies_of_amqp_1_0():
    def read(encoded):
        return read_message(bytes(encoded), 0, states_first_acquirer=False)

    text = read(proton.Message("<a>é</a>", id=b"\xff\0", delivery_count=1, properties={"document-id": 7}).encode())
    assert text[:5] == ("<a>é</a>", 0, True, "ff00", None)
    assert text.headers == {"document-id": "7", "content-type": "text/plain; charset=utf-8"}
    packed = read(proton.Message(b"x", content_type="text/xml", content_encoding="gzip").encode())
    assert packed.headers == {"content-type": "text/xml", "content-encoding": "gzip"}
    assert read(proton.Message(b"<a/>").encode())[:5] == (b"<a/>", 0, None, None, None)
    assert read(b"\0\x53\x75\xa0\x02<a" + b"\0\x53\x75\xa0\x02/>").payload == b"<a/>"
    assert "no body of text or bytes" in read(proton.Message({"a": 1}).encode()).fault
    assert "cannot be decoded" in read(b"\0\x53\x75\xa0\x09<a").fault
