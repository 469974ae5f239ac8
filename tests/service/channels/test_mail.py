"""Mail over SMTP honours the options of Apprise's URLs, and mail through a provider's API is complete."""

import asyncio
import email
import email.policy
import smtplib

import apprise
import lxml.html
import pytest
from apprise.plugins.email import base as apprise_mail

from sardonyx.service.connectors.apprise.channel import Shipment
from sardonyx.service.connectors.apprise.messages import Item, compose
from tests.service.channels.services import channel

UNSUBSCRIBE = f"https://alerts.example.org/unsubscribe/{'a1' * 40}"


def send(url, title="Title", text="Text", headers=None, **options):
    return asyncio.run(channel(url).send(None, title, text, headers or {}, **options))


def summary(mail):
    """Everything but the parts that differ between any two mails."""
    headers = {
        name: sorted(map(str, getattr(value, "addresses", [value])))
        for name, value in mail.items()
        if name not in ("Message-ID", "Date", "Content-Type")
    }
    parts = [part.get_content_type() for part in mail.walk()]
    return headers, parts, sorted(mail.recipients), mail["Date"].datetime.utcoffset(), mail.text.split()


@pytest.mark.parametrize(
    "url",
    [
        "mailto://{server}/Ana:ana@example.org/bo@example.org?from=Desk <desk@example.org>",
        "mailto://{server}?{ends}&cc=Zoë <c@example.org>,d@example.org,ana@example.org&bcc=d@example.org,e@example.org",
        "mailto://{server}?{ends}&reply=Help <help@example.org>,more@example.org&name=Zürich",
        "mailto://{server}?{ends}&+X-Team=Météo&+X-Application=Mine&+Reply-To=r@example.org&tz=Asia/Kolkata",
        "mailto://{server}?{ends}&user=me@example.org&pass=p%40ss&inline=yes&pgp=no&cto=30&rto=30",
        "mailto://me@{server}?{ends}&format=html",
        "mailtos://me:pass@example.org:{port}/ana@example.org?smtp=127.0.0.1&mode=insecure&format=text",
        "deltachat://me:pass@{server}?{ends}",
    ],
)
def test_a_url_gives_the_mail_that_apprise_would_send(mailbox, url):
    ends = "from=Desk <desk@example.org>&to=ana@example.org"
    url = url.format(server=f"127.0.0.1:{mailbox.port}", port=mailbox.port, ends=ends)
    text = "Grüezi,\n.\nFrom now on 1 < 2, and this line is long enough to be cut."
    plugin = apprise.Apprise.instantiate(url, apprise.AppriseAsset(app_id="Sardonyx"))
    assert plugin.notify(title="Föhn", body=text, body_format="text")
    expected = list(map(summary, mailbox.mails)), mailbox.logins
    mailbox.mails, mailbox.logins = [], []
    assert send(url, "Föhn", text).is_accepted
    assert (list(map(summary, mailbox.mails)), mailbox.logins) == expected


def test_neither_smtplib_nor_apprises_mail_is_patched(mailbox):
    assert send(f"{mailbox.url()}&to=ana@example.org").is_accepted
    assert not hasattr(smtplib.SMTP.sendmail, "__wrapped__")
    assert not hasattr(apprise_mail.convert_between, "__wrapped__")


def test_headers_arrive_literally_and_once(mailbox):
    url = f"{mailbox.url()}&to=ana@example.org&+Message-ID=<x@example.org>&+list-unsubscribe=<mailto:x@example.org>"
    assert send(url, "=?utf-8?q?x?=", headers={"List-Unsubscribe": f"<{UNSUBSCRIBE}>"}, shipment=Shipment("id")).status
    (mail,) = mailbox.mails
    assert (mail["Subject"], mail.get_all("Message-ID")) == ("=?utf-8?q?x?=", ["<id@example.org>"])
    assert f"\r\nList-Unsubscribe: <{UNSUBSCRIBE}>\r\n".encode() in mail.raw
    assert b"mailto:" not in mail.raw


@pytest.mark.parametrize("scheme", ["mailto", "deltachat"])
def test_a_refused_target_delays_no_other_and_repeats_none(mailbox, scheme):
    url, shipment = f"{mailbox.url().replace('mailto', scheme)}&to=a@example.org,b@example.org", Shipment("id")
    mailbox.refuse_recipient = {"a@example.org": "451 later"}.get
    assert send(url, shipment=shipment).status == 451
    mailbox.refuse_recipient = {}.get
    assert send(url, shipment=shipment).is_accepted
    assert [mail.recipients for mail in mailbox.mails] == [["b@example.org"], ["a@example.org"]]
    assert {mail["Message-ID"] for mail in mailbox.mails} == {"<id@example.org>"}


def test_a_mail_is_accepted_although_the_server_hangs_up_afterwards(mailbox):
    async def hang_up(server, session, envelope):
        server.transport.abort()
        return "421 gone"

    mailbox.handle_QUIT = hang_up
    assert send(f"{mailbox.url()}&to=ana@example.org").is_accepted


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("to=ana@example.org&pgp=sign", "pgpprv="),
        ("to=ana@example.org&pgp=encrypt", "pgppub="),
        ("to=x", "no valid"),
    ],
)
def test_nothing_is_sent_without_a_key_or_a_recipient(mailbox, options, reason):
    outcome = send(f"{mailbox.url()}&{options}")
    assert (outcome.verdict, mailbox.mails) == ("retry", [])
    assert reason in outcome.text


@pytest.mark.filterwarnings("ignore:::pgpy")
@pytest.mark.parametrize(
    "options", ["sign&pgpprv={private}", "encrypt&pgppub={public}", "sign&pgpprv={private}&pgppub={public}"]
)
def test_pgp_covers_the_text_and_the_page(mailbox, tmp_path, options):
    import pgpy
    from pgpy import constants

    async def keep(server, session, envelope):
        received.append(envelope.content)
        return "250 OK"

    key = pgpy.PGPKey.new(constants.PubKeyAlgorithm.RSAEncryptOrSign, 2048)
    key.add_uid(
        pgpy.PGPUID.new("Ana", email="ana@example.org"),
        usage={constants.KeyFlags.Sign, constants.KeyFlags.EncryptCommunications},
        hashes=[constants.HashAlgorithm.SHA256],
        ciphers=[constants.SymmetricKeyAlgorithm.AES256],
        compression=[constants.CompressionAlgorithm.ZIP],
    )
    (private := tmp_path / "private.asc").write_text(str(key))
    (public := tmp_path / "public.asc").write_text(str(key.pubkey))
    received, mailbox.handle_DATA = [], keep
    url = f"{mailbox.url()}&to=ana@example.org&pgp={options.format(private=private, public=public)}"
    outcome = send(url, text="Föhn \nahead", html="<p>Page</p>")
    assert outcome.is_accepted, outcome
    (raw,) = received
    if "pgppub" in options:
        assert b"ahead" not in raw
        ciphertext = email.message_from_bytes(raw).get_payload(1).get_payload()
        raw = key.decrypt(pgpy.PGPMessage.from_blob(ciphertext)).message.encode()
    mail = email.message_from_bytes(raw, policy=email.policy.default)
    if "pgpprv" in options:
        signed = raw.split(f"\r\n--{mail.get_boundary()}\r\n".encode())[1]
        assert key.pubkey.verify(signed, pgpy.PGPSignature.from_blob(mail.get_payload(1).get_payload()))
    assert [mail.get_body((kind,)).get_content() for kind in ("plain", "html")] == ["Föhn \r\nahead", "<p>Page</p>"]


@pytest.mark.parametrize(
    ("url", "has_page"),
    [
        ("azure://alerts@example.org/tenant/ab-cd-ef-gh/secret/{recipient}", True),
        ("sendgrid://key:alerts@example.org/{recipient}", True),
        ("mailgun://alerts@example.org/key/{recipient}", True),
        ("postmark://key:alerts@example.org/{recipient}", True),
        ("resend://key:alerts@example.org/{recipient}", True),
        ("smtp2go://alerts@example.org/key/{recipient}", True),
        ("sparkpost://alerts@example.org/key/{recipient}", True),
        ("mailgun://alerts@example.org/key/{recipient}?format=text", False),
        ("brevo://key:alerts@example.org/{recipient}", False),
    ],
)
@pytest.mark.parametrize("count", [1, 3])
def test_a_mail_through_an_api_shows_its_unsubscribe_link(vendor, monkeypatch, url, has_page, count):
    monkeypatch.setattr("apprise.URLBase.throttle", lambda *_, **__: None)
    vendor.respond = lambda texts: (200, {"access_token": "token", "expires_in": 3600}, {})
    api = channel(url)
    items = [Item(f"Storm {n}", "Stay <in>. " * 1500, f"https://example.org/{n}", "s", str(n)) for n in range(count)]
    (title, text, page), _ = compose(items, api.layout("ana@example.org"), f"Unsubscribe: {UNSUBSCRIBE}")
    assert asyncio.run(api.send("ana@example.org", title, text, {}, html=page)).is_accepted
    assert bool(page) == has_page
    assert (page or text) in vendor.requests[-1]
    assert f"Unsubscribe: {UNSUBSCRIBE}" in (lxml.html.fromstring(page).text_content() if page else text)
    assert (f'<a href="{UNSUBSCRIBE}">' in page) == has_page


@pytest.mark.parametrize("scheme", ["sendgrid", "resend"])
def test_a_document_adds_no_markup_where_markdown_is_sent_as_html(vendor, scheme):
    api = channel(f"{scheme}://key:alerts@example.org/ana@example.org?format=markdown")
    (title, text, page), _ = compose([Item("Storm", "Stay <b>inside</b>.")], api.layout(None))
    assert asyncio.run(api.send(None, title, text, {}, html=page)).is_accepted
    (body,) = (value for value in vendor.requests[-1] if "inside" in value)
    assert "<b>" not in body
