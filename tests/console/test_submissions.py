"""Forms can be sent twice, and keep their input after an error."""

import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pytest
from lxml import html
from sqlalchemy.exc import OperationalError

from sardonyx.service.accounts.account import Account
from sardonyx.service.console import alerts, submissions
from tests.service.channels.conftest import mailbox as mailbox
from tests.service.documents.conftest import invoice
from tests.service.tenants.conftest import site as site
from tests.service.tenants.visitor import Visitor, text_of


def form_of(response, action):
    (form,) = html.fromstring(response.text).xpath("//form[@method = 'post'][@action = $action]", action=action)
    return form


def sender(visitor, page, action, **changes):
    """A function that sends the form of a page as a browser would, each time with the same values."""
    values = dict(form_of(visitor.get(page), action).form_values()) | changes
    return lambda: visitor.send("POST", action, values)


def key_names(operator):
    return [key["name"] for key in operator.get("/v1/keys")]


def test_a_double_click_and_a_reload_make_one_key(site):
    operator = site.start()
    admin = Visitor(site, operator.key)
    create = sender(admin, "/keys", "/keys", name="app", scopes="read")
    with ThreadPoolExecutor(3) as clicks:
        pages = [click.result() for click in [clicks.submit(create) for _ in range(3)]]
    address = pages[0].url.raw_path.decode()
    assert pages[0].request.method == "GET", "so a reload sends nothing"
    assert len({text_of(page, "secret") for page in (*pages, admin.get(address))}) == 1
    assert 'id="secret"' not in Visitor(site, operator.key).get(address).text
    assert key_names(operator).count("app") == 1

    sender(admin, address, "/keys", name="app", scopes="read")()
    assert key_names(operator).count("app") == 2, "a new page may make another"
    operator = site.start()
    admin.client = site.client
    assert "API keys" in admin.read(address)
    assert key_names(operator).count("app") == 2


@pytest.mark.parametrize("tenant", ["", "acme"])
def test_a_form_that_is_sent_again_after_a_restart_makes_nothing_twice(site, tenant):
    operator = site.start()
    visitor = Visitor(site, (site.tenant(tenant) if tenant else operator).key)
    create_key = sender(visitor, "/keys", "/keys", name="app", scopes="read")
    create_alert = sender(visitor, "/alerts/new", "/alerts/new", words="python", do="save")
    create_key()
    create_alert()
    operator = site.start()
    visitor.client = site.client
    assert "has been created already" in text_of(create_key())
    create_alert()
    assert (key_names(operator).count("app"), len(operator.get("/v1/subscriptions"))) == (1, 1)


def test_a_secret_is_shown_only_briefly(site, monkeypatch):
    operator = site.start()
    create = sender(Visitor(site, operator.key), "/keys", "/keys", name="app", scopes="read")
    assert 'id="secret"' in create().text
    monkeypatch.setattr(submissions, "_PAGE_SECONDS", 0)
    assert 'id="secret"' not in create().text
    assert key_names(operator).count("app") == 1


def test_no_secret_stays_in_memory_while_no_request_comes(site, monkeypatch):
    def held():
        outcomes = [result.outcome for result in forms._results.values()]
        return repr([vars(outcome) if hasattr(outcome, "body") else outcome for outcome in outcomes])

    monkeypatch.setattr("sardonyx.service.console.rendering.Submissions", lambda: forms)
    forms = submissions.Submissions()
    operator = site.start()
    admin = Visitor(site)
    sender(admin, "/sign-in", "/sign-in", key=operator.key)()
    key = text_of(sender(admin, "/keys", "/keys", name="app", scopes="read")(), "secret")
    sender(admin, "/endpoints", "/endpoints", headers="Token: hush", with_document="perhaps")()
    assert [secret in held() for secret in (admin.cookie, key, "hush")] == [True, True, True]
    monkeypatch.setattr(submissions, "_PAGE_SECONDS", 0)
    site.client.portal.call(forms._forget_old)  # as the timer does
    assert [secret in held() for secret in (admin.cookie, key, "hush")] == [False, False, False]


def test_a_tenant_displaces_only_its_own_results(site, monkeypatch):
    monkeypatch.setattr(submissions, "_KEPT_BYTES", 100_000)
    operator = site.start()
    create = sender(Visitor(site, operator.key), "/keys", "/keys", name="app", scopes="read")
    secret = text_of(create(), "secret")
    acme = Visitor(site, site.tenant("acme").key)
    pages = [sender(acme, "/keys", "/keys", name=f"key {number}", scopes="read")() for number in range(15)]
    assert 'id="secret"' not in acme.get(pages[0].url.raw_path.decode()).text
    assert (text_of(create(), "secret"), key_names(operator).count("app")) == (secret, 1)


def test_the_second_click_gets_the_answer_of_the_first(site):
    operator = site.start()
    admin = Visitor(site, operator.key)
    for page, action, values, result in (
        ("/tenants", "/tenants", {"tenant_id": "acme"}, "/tenants/acme"),
        ("/tenants/acme", "/tenants/acme/sign-in-link", {}, "/tenants/acme"),
        ("/tenants/acme", "/tenants/acme/remove", {"confirmation": "acme"}, "/tenants"),
        ("/endpoints", "/endpoints", {"endpoint_id": "hook", "url": "http://127.0.0.1:9/"}, "/endpoints/hook"),
        ("/endpoints/hook", "/endpoints/hook/remove", {}, "/endpoints"),
        ("/", "/another-browser", {}, "/"),
    ):
        send = sender(admin, page, action, **values)
        first, second = send(), send()
        assert (second.status_code, second.url.path, second.url) == (200, result, first.url), action
        assert re.findall("code=[^<]*", first.text) == re.findall("code=[^<]*", second.text)


def test_signing_in_twice_makes_one_session(site):
    operator = site.start()
    before = len(key_names(operator))
    visitor = Visitor(site)
    sign_in = sender(visitor, "/sign-in", "/sign-in", key=operator.key)
    sign_in()
    cookie, visitor.cookie = visitor.cookie, ""
    assert (sign_in().url.path, visitor.cookie, len(key_names(operator))) == ("/", cookie, before + 1)


def test_a_recipient_can_confirm_twice(site, mailbox):
    operator = site.start(channels={"mail": {"url": mailbox.url(), "confirm_all": True}})
    operator.ok("PUT", "/v1/endpoints/ana", {"channel": "mail", "recipient": "ana@example.org"})
    reader, link = Visitor(site), urlsplit(mailbox.link("confirm")).path
    (form,) = html.fromstring(reader.get(link).text).forms
    assert [reader.post(link, **form.fields).status_code for _ in range(2)] == [200, 200]
    assert (reader.post(link).status_code, operator.get("/v1/endpoints/ana")["confirmation"]) == (404, "confirmed")


def test_every_posted_form_has_a_ticket(site):
    operator = site.start()
    site.tenant("acme")
    operator.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/"})
    operator.subscribe("all", "/*", endpoint="hook")
    operator.ask("PUT", "/v1/streams/shop/documents/cut", "<cut>")
    paths = "/ /subscriptions/all /alerts/new /try /upload /sources /health /dead-letters/1 /channels /keys /tenants"
    for path in (*paths.split(), "/tenants/acme", "/endpoints", "/endpoints/hook"):
        forms = html.fromstring(operator.get(path)).xpath("//form[@method = 'post']")
        tickets = {form.inputs["form_ticket"].value for form in forms}
        assert len(tickets) == len(forms) >= 2, path


@pytest.mark.parametrize(
    ("page", "action", "typed", "reason"),
    [
        ("/endpoints/hook", "/endpoints/hook/resume", {"start": "since", "since": '"><b>'}, "not a valid time"),
        ("/endpoints/hook", "/endpoints/hook/remove", {"discard": "true"}, "recipient of “Large orders”"),
        ("/keys", "/keys", {"name": 201 * "x", "days": "30", "scopes": "read"}, "at most 200"),
        ("/tenants/acme", "/tenants/acme/remove", {"confirmation": "acne"}, "type acme"),
        ("/tenants/acme", "/tenants/acme", {"streams": "<a>\nnotices"}, "cannot be a shared stream"),
    ],
)
def test_a_refused_form_is_open_and_has_its_input(site, page, action, typed, reason):
    operator = site.start()
    site.tenant("acme")
    operator.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/"})
    operator.subscribe("big", "/order", endpoint="hook", display_name="Large orders")
    response = sender(Visitor(site, operator.key), page, action, **typed)()
    form = form_of(response, action)
    assert reason in text_of(response)
    assert typed.items() <= dict(form.form_values()).items()
    assert not form.xpath("ancestor::details[not(@open)]")


def test_a_secret_is_asked_for_again(site):
    admin = Visitor(site, site.start().key)
    response = sender(admin, "/endpoints", "/endpoints", endpoint_id="hook", url="wrong", headers="Token: hush")()
    assert (response.status_code, "hush" in response.text) == (422, False)
    assert "Type the headers again" in text_of(response)


def test_input_outlasts_a_failure_of_the_database(site, monkeypatch):
    def fail(*_, **__):
        raise OperationalError("", None, Exception("away"))

    operator = site.start()
    admin = Visitor(site, operator.key)
    create_key = sender(admin, "/keys", "/keys", name="app", scopes="read")
    create_alert = sender(admin, "/alerts/new", "/alerts/new", words="python", do="save")
    with monkeypatch.context() as outage:
        outage.setattr(Account, "make_key", fail)
        outage.setattr(alerts, "save_alert", fail)
        key_page, alert_page = create_key(), create_alert()
    assert form_of(key_page, "/keys").inputs["name"].value == "app"
    assert 'id="secret"' in create_key().text, "an error is not repeated"
    (retry,) = html.fromstring(alert_page.text).xpath("//main//form")
    admin.send("POST", "/alerts/new", dict(retry.form_values()))
    assert "python" in admin.read("/")


@pytest.mark.parametrize(("sender_site", "is_offered"), [("same-origin", True), ("cross-site", False)])
def test_only_a_form_of_the_console_is_offered_again_after_signing_in(site, sender_site, is_offered):
    site.start()
    headers = {"Authorization": "", "Accept": "text/html", "Sec-Fetch-Site": sender_site}
    response = site.client.post("/keys", data={"name": "app"}, headers=headers)
    assert (response.status_code, "Send your input again" in response.text) == (401, is_offered)


def test_a_ticket_leads_to_no_other_site(site):
    admin = Visitor(site, site.start().key)
    response = admin.post("/keys", name="app", scopes="read", form_ticket=f"{32 * '0'} 1-1 //example.org/")
    assert (response.request.method, response.status_code) == ("POST", 200)


@pytest.mark.parametrize("path", ["/documents", "/documents.csv"])
def test_a_period_that_ends_before_it_begins_keeps_the_filters(site, path):
    operator = site.start()
    operator.publish("bills", "first", invoice("R-1"))
    response = operator.ask("GET", f"{path}?q=mill&stream=bills&since=2026-05-02&until=2026-05-01")
    filters = dict(html.fromstring(response.text).get_element_by_id("document-filters").form_values())
    assert (response.status_code, "is after the last day" in text_of(response)) == (422, True)
    assert {"q": "mill", "stream": "bills", "since": "2026-05-02", "until": "2026-05-01"}.items() <= filters.items()


def test_commas_separate_the_streams_of_a_tenant(site):
    operator = site.start()
    operator.publish("north,south", "first", "<a/>")
    page = Visitor(site, operator.key).post("/tenants", tenant_id="acme", streams="a, b\nnorth,south")
    assert operator.get("/v1/tenants/acme")["streams"] == ["a", "b", "north,south"]
    assert "a, b, “north,south”" in text_of(page)


@pytest.mark.parametrize("publish_streams", [[], ["bills"]])
def test_an_invited_tenant_may_upload_if_it_may_publish(site, publish_streams):
    admin = Visitor(site, site.start().key)
    site.tenant("acme", ["bills"], publish_streams=publish_streams)
    assert ("upload documents" in admin.read("/tenants/acme")) == bool(publish_streams)
    acme = Visitor(site)
    acme.get(text_of(sender(admin, "/tenants/acme", "/tenants/acme/sign-in-link")(), "link"))
    headers = {"Authorization": "", "Cookie": f"sardonyx={acme.cookie}", "Sec-Fetch-Site": "same-origin"}
    response = site.client.post("/upload", files={"files": ("a.xml", invoice("R-1"))}, headers=headers)
    assert response.status_code == (200 if publish_streams else 403)
