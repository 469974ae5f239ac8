"""One Apprise URL: its settings, recipients, failures and threads."""

from __future__ import annotations

import asyncio
import logging
import socket
import subprocess
import sys
import threading

import pytest

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.service import ServiceSettings
from tests.service.channels.services import channel


def send(url, recipient, **settings):
    return asyncio.run(channel(url, **settings).send(recipient, "Title", "Text", {}))


@pytest.mark.parametrize(
    "channels",
    [
        "ntfy://u:s3cret@localhost/t",
        ["ntfy://u:s3cret@localhost/t"],
        {"push": "ntfy://u:s3cret@localhost/t"},
        {"ntfy://u:s3cret@localhost/t": None},
        {"push": {"url": ["ntfy://u:s3cret@localhost/t"]}},
        {"push": {"uri": "ntfy://u:s3cret@localhost/t"}},
        {"push": {"url": "ntfy://u:s3cret@localhost/t", "size": 1}},
    ],
)
def test_errors_of_settings_quote_no_url(channels):
    with pytest.raises(SettingsError, match="channels") as error:
        ServiceSettings(channels=channels)
    assert "s3cret" not in str(error.value)


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("nothing://u:s3cret@localhost/", "knows no service"),
        ("slack://s3cret!/b!/c!", "Slack"),
        ("ntfy://u:s3cret@{recipient}/topic", "in the path or after to="),
        ("ntfy://u:{recipient}@localhost/s3cret", "in the path or after to="),
        ("ntfy://u:s3cret@localhost/t?click={recipient}", "in the path or after to="),
        ("ntfy://u:s3cret@localhost/{recipient}?click={recipient}", "may appear only once"),
        ("ntfy://u:s3cret@localhost/all/{recipient}", "exactly one target"),
        ("ntfy://u:${NOT_SET_ANYWHERE}@localhost/s3cret", "NOT_SET_ANYWHERE is not set"),
    ],
)
def test_a_url_is_checked_at_the_start(url, reason, caplog):
    caplog.set_level(logging.DEBUG)
    with pytest.raises(SettingsError, match=rf"channels\.c\.url: .*{reason}") as error:
        channel(url)
    assert "s3cret" not in str(error.value) + caplog.text


def test_a_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "apprise", None)
    with pytest.raises(MissingExtraError, match=r"sardonyx\[channels\]"):
        channel("json://localhost")


@pytest.mark.parametrize("url", ["ntfy://localhost/{recipient}", "mailto://localhost?from=alerts@example.org"])
@pytest.mark.parametrize(
    "recipient",
    [
        *(None, "", "..", "a/b", "a,b", "a b", "a;b", "a%2Cb", "a?mode=cloud", "a&to=b", "a#b", "a:b", "a\n", "é"),
        *("a@example.org,b@example.org", "a@example.org?bcc=b@example.org", "Ana <a@example.org>", "a@localhost"),
        *("a@example.org\r\nBcc: b@example.org", "a%b@example.org", "a@[127.0.0.1]", "a@127.0.0.1", "a.b"),
    ],
)
def test_a_recipient_is_one_target_and_nothing_else(url, recipient):
    with pytest.raises(SettingsError, match="recipient"):
        channel(url).check(recipient)


def test_an_address_that_apprise_would_change_is_refused():
    api = channel("mailgun://alerts@example.org/key/{recipient}")
    api.check("brien+x@example.org")
    api.check("o'brien@example.org")
    with pytest.raises(SettingsError, match="recipient"):
        api.check("brien@example.org-")


def test_credentials_come_from_the_environment(mailbox, monkeypatch):
    monkeypatch.setenv("PASSWORD", "p@ss/w?rd#1")
    assert send(mailbox.url("ana:${PASSWORD}@"), "o'brien+x@example.org").status == 250
    assert mailbox.logins == [("ana", "p@ss/w?rd#1")]
    assert [mail.recipients for mail in mailbox.mails] == [["o'brien+x@example.org"]]
    monkeypatch.setenv("WHOLE", mailbox.url() + "&to=desk@example.org")
    assert send("${WHOLE}", None).status == 250
    assert mailbox.mails[-1].recipients == ["desk@example.org"]


def test_failures_have_a_reason_and_no_secret(mailbox, listener, caplog):
    caplog.set_level(logging.DEBUG)
    outcome = send(mailbox.url("ana:wrong-s3cret@"), "a@example.org")
    assert (outcome.status, outcome.text, outcome.is_unsent) == (535, "5.7.8 *** is refused", True)
    assert "STARTTLS" in send(mailbox.url().replace("mailto", "mailtos"), "a@example.org").text

    listener.respond = lambda body: (429, {"code": 42901, "error": "limit reached for tk_s3cret"})
    outcome = send(f"ntfy://tk_s3cret@{listener.host}/{{recipient}}", "ana")
    assert outcome.status == 429
    assert "limit reached for ***" in outcome.text
    assert send(f"json://{listener.host}/s3cret", None).status == 429
    assert send(f"jsons://{listener.host}/s3cret", None).text.startswith("TLS: ")

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for url in ("json://127.0.0.1:{}/s3cret", "mailto://127.0.0.1:{}?from=a@example.org&to=b@example.org"):
            assert send(url.format(closed.getsockname()[1]), None).text == "Connection refused"
    assert not [each for each in caplog.records if "s3cret" in each.getMessage() and each.name != "mail.log"]


def test_threads_are_bounded_also_after_a_timeout(listener):
    release = threading.Event()
    listener.respond = lambda body: (200, {"released": body["title"] == "urgent" or release.wait(60)})
    slow = channel(f"json://{listener.host}?rto=60", concurrency=2, timeout_seconds=0.5)

    async def run():
        sends = [asyncio.create_task(slow.send(None, "slow", "Text", {})) for _ in range(3)]
        assert [(await each).text for each in sends[:2]] == ["no response within 0.5 s"] * 2
        assert sum(thread.name == "channel c" for thread in threading.enumerate()) == 2
        assert not sends[2].done()
        slow.settings = slow.settings.model_copy(update={"timeout_seconds": 60})
        assert (await slow.send(None, "urgent", "Text", {}, is_urgent=True)).status == 200
        release.set()
        await sends[2]

    try:
        asyncio.run(run())
    finally:
        release.set()


def test_a_server_that_never_responds_does_not_keep_the_process_alive():
    program = """if True:
        import asyncio, sys
        from sardonyx.service.connectors.apprise.channel import Channel
        from sardonyx.service.contracts import ChannelSettings
        channel = Channel("c", ChannelSettings(url=sys.argv[1], timeout_seconds=0.1))
        print(asyncio.run(channel.send(None, "Title", "Text", {})).text)
    """
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"json://127.0.0.1:{silent.getsockname()[1]}?rto=3600"
        done = subprocess.run([sys.executable, "-c", program, url], capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stdout) == (0, "no response within 0.1 s\n")
