"""A service in which each secret, and all that an account has, carries a mark."""

import base64
import threading
import time
from contextlib import contextmanager
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from sardonyx.service.accounts.sources import _id
from tests.service.tenants.conftest import JOIN

VICTIMS = "v1ctims"
"""In all that the tenant `VICTIM` owns."""
OPERATORS = "0perators"
"""In all that the operator owns, and in the stream that no tenant reads."""
GRANTED = "gr4nted"
"""In the stream that only the operator and `VICTIM` read."""
REMOVED = "c4rdnumber"
"""In the field of a document of that stream which a transformation removes."""
PASSWORD = "passw0rd"
"""In the credentials that nobody is shown again."""
HOOK_URLS = {"operator": "h00kofoperator", "victim": "h00kofvictim"}
"""In the password, the path and the query of each account's webhook."""
FEED_URLS = {"operator": "f33dofoperator", "victim": "f33dofvictim"}
"""In the path and the query of each account's feeds."""
SIGNING = {"operator": "s1gnsofoperator0", "victim": "s1gnsofvictim000"}
"""In the secret that signs each account's webhooks."""
ALL = {VICTIMS, OPERATORS, GRANTED, REMOVED, PASSWORD, *HOOK_URLS.values(), *FEED_URLS.values(), *SIGNING.values()}

VICTIM = f"{VICTIMS}-corp"
PRIVATE = f"{GRANTED}-stream"
_RSS = (
    "<rss version='2.0' xmlns:atom='http://www.w3.org/2005/Atom'><channel><title>News</title>"
    "<atom:link rel='self' href='{}'/><item><title>One</title><link>/a/1</link></item>"
    "<item><title>Without an id</title></item></channel></rss>"
)


class Web(ThreadingHTTPServer):
    """Serves feeds, and receives webhooks. Like many real servers, it repeats the URL of a request."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}"
        self.received = []
        """The account and the body of each POST. The path begins with the account, except for the push channel."""


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        kind = self.path.split("/")[1]
        if kind == "moved":
            self._answer(302, "", Location=self.path.replace("moved", "down"))
        elif kind == "page":
            link = f"<link rel='alternate' type='application/rss+xml' href='{self.path.replace('page', 'rss')}'>"
            self._answer(200, f"<!DOCTYPE html><html>{link}<body>Hello</body></html>", **{"Content-Type": "text/html"})
        else:
            own = self.server.url + self.path.replace("&", "&amp;")
            pages = {"rss": _RSS.format(own), "whole": "<weather/>", "broken": "<rss"}
            self._answer(200 if kind in pages else 500, pages.get(kind, ""))

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.server.received.append((self.path.split("/")[1] or "operator", body))
        status = 307 if "/moved/" in self.path else 200
        self._answer(status, f"POST {self.path} with {self.headers['X-Token']}", Location=f"{self.path}/")

    def _answer(self, status, text, **headers):
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(text))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


@contextmanager
def serving():
    with Web() as web:
        thread = threading.Thread(target=web.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield web
        finally:
            web.shutdown()
            thread.join()


def until(is_true):
    deadline = time.monotonic() + 120
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def _feed(web, owner, kind):
    return f"{web.url}/{kind}/{FEED_URLS[owner]}/feed.xml?appid={FEED_URLS[owner]}"


def source_ids(web):
    """Of the feeds that the operator and the victim have added."""
    return [_id((_feed(web, "operator", "down"), "shop")), _id((f"@{VICTIM}:{_feed(web, 'victim', 'down')}", "shop"))]


def settings(web, refusing_address):
    """With a secret in each kind of setting that takes one."""
    login = f"//ann:{PASSWORD}@"
    hourly = {"every_seconds": 3600}
    feeds = [{"feed": _feed(web, "operator", kind), **hourly} for kind in ("whole", "moved", "page", "broken")]
    feeds += [
        {"feed": _feed(web, "operator", "rss").replace("//", login), **hourly},
        {"feed": f"{web.url}/down?token={PASSWORD}", "headers": {"X-Key": PASSWORD}, **hourly},
        {"feed": f"{web.url}/", "proxy": f"http:{login}{refusing_address}", **hourly},
        {"numbered": f"{web.url}/down/{FEED_URLS['operator']}/{{n}}.xml", "first": 1, **hourly},
    ]
    queue = {"mqtt": f"mqtt://{refusing_address}", "topic": "orders", "username": "ann", "password": PASSWORD}
    return {
        "streams": {PRIVATE: {"profile": "cap"}, "news": {"sources": feeds}, "queue": {"sources": [queue]}},
        "channels": {"push": {"url": f"json:{login}{web.address}/operator/{PASSWORD}"}},
        "kafka": {"main": {"bootstrap.servers": refusing_address, "sasl.password": PASSWORD}},
    }


def _add_webhooks(web, user, owner):
    """`hook` works, and `moved` answers with a redirect."""
    mark = HOOK_URLS[owner]
    secret = f"whsec_{SIGNING[owner]}{base64.b64encode(bytes(12)).decode()}"
    for name in ("hook", "moved"):
        url = f"http://ann:{mark}@{web.address}/{owner}/{name}/{mark}?to={mark}"
        user.ok("PUT", f"/v1/endpoints/{name}", {"url": url, "secret": secret, "headers": {"X-Token": PASSWORD}})
        user.subscribe(f"to-{name}", "/order", stream="shop", endpoint=name)


def furnish(site, web):
    """Give the operator and the victim one of everything, and a webhook to the tenant `reader`; returns the victim."""
    operator = site.operator
    victim = site.tenant(VICTIM, ["shop", PRIVATE], publish_streams=["shop"], feeds=1)
    for owner, user, mark, prefix in (
        ("operator", operator, OPERATORS, ""),
        ("victim", victim, VICTIMS, f"@{VICTIM}:"),
    ):
        feed = _feed(web, owner, "down")
        user.ok("POST", "/v1/sources.opml?stream=shop", f"<opml><outline text='{mark}' xmlUrl='{feed}'/></opml>")
        site.service.stages.publishing.conditions.about(prefix + feed, "shop").event("source-loss", mark)
        assert mark in user.get("/notices")
        _add_webhooks(web, user, owner)
        user.ok("PUT", f"/v1/endpoints/{mark}-owner", {"url": f"{web.url}/{owner}/", "owner": "hook"})
        user.subscribe(f"{mark}-notices", "/*", stream="notices", endpoint="hook")
        user.ok("POST", "/upload", files={"files": (f"{mark}.xml", f"<a>{mark}</a>")}, data={"stream": "shop"})
    victim.subscribe("mine", f"/*[not(@{VICTIMS})]", stream="shop", endpoint="hook")
    victim.subscribe(f"{VICTIMS}-all", "/*", stream=PRIVATE, endpoint="hook")
    victim.subscribe(f"{VICTIMS}-made", f"<{VICTIMS}>{{/*}}</{VICTIMS}>", stream="shop", language="xquery")
    victim.subscribe(f"{VICTIMS}-fails", "<a>{xs:integer(/order/sku)}</a>", stream="shop", language="xquery")
    victim.subscribe(
        f"{VICTIMS}-join", f"SELECT <{VICTIMS}/> FROM {JOIN} PUBLISH pairs", stream="shop", language="xscl"
    )
    victim.subscribe(f"{VICTIMS}-absent", JOIN.replace("FOLLOWED", "NOT FOLLOWED"), stream="shop", language="xscl")
    victim.subscribe(f"{VICTIMS}-pairs", "/*", stream="pairs")
    victim.subscribe(f"{VICTIMS}-suspended", "/*", stream="shop")
    victim.subscribe(f"{VICTIMS}-paused", "/*", stream="shop", paused=True)
    victim.ok("PATCH", "/v1/subscriptions/mine", {"display_name": f"{VICTIMS} name"})
    victim.ok("PUT", "/v1/endpoints/partner", {"url": f"{web.url}/partner/"})
    victim.subscribe("redacted", "sx:without(/*, //card)", stream=PRIVATE, language="xquery", endpoint="partner")
    operator.subscribe(f"{OPERATORS}-all", "/*", endpoint="hook")
    operator.subscribe("absent", JOIN.replace("FOLLOWED", "NOT FOLLOWED"), stream="news", language="xscl")
    channel = {"kind": "push", "server": web.url, "token": PASSWORD, "tenants": []}
    operator.ok("PUT", f"/v1/channels/{OPERATORS}-channel", channel)
    operator.ok("PUT", "/v1/notices/address", {"channel": f"{OPERATORS}-channel", "recipient": OPERATORS})

    reader = site.tenant("reader", ["shop", "news"])
    reader.ok("PUT", "/v1/endpoints/hook", {"url": f"{web.url}/reader/"})
    for stream in ("shop", "news", "notices"):
        reader.subscribe(stream, "/*", stream=stream, endpoint="hook")

    for source in operator.get("/v1/sources"):
        if source["every_seconds"]:
            operator.ok("POST", f"/v1/sources/{source['id']}/check")
    operator.publish(PRIVATE, f"{GRANTED}-1", f"<{GRANTED}><order><card>{REMOVED}</card></order></{GRANTED}>")
    operator.publish("internal", f"{OPERATORS}-1", f"<a>{OPERATORS}</a>")
    victim.publish("shop", "o1", "<order><sku>K</sku></order>")
    victim.publish("shop", "s1", "<ship><sku>K</sku></ship>")
    assert operator.ask("PUT", f"/v1/streams/shop/documents/{OPERATORS}-broken", f"<{OPERATORS}").status_code == 422
    site.service.suspend({f"@{VICTIM}:{VICTIMS}-suspended": VICTIMS}, None)
    site.settle()
    until(lambda: all(user.get("/v1/endpoints/moved/attempts") for user in (operator, victim)))
    site.client.portal.call(site.service.clock.move, timedelta(hours=2))
    site.client.portal.call(site.service.report_conditions)
    until(lambda: not any(user.get("/v1/endpoints/hook")["waiting"] for user in (operator, victim, reader)))
    until(lambda: any(account == "partner" and GRANTED in body for account, body in web.received))
    for user in (operator, victim):
        user.ok("POST", "/v1/endpoints/moved/pause")
    assert victim.told(f"{VICTIMS}-pairs")
    assert [each["kind"] for each in victim.get("/v1/dead-letters")] == ["dynamic_error"]
    return victim
