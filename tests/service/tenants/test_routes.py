"""Every route and page, tried with another tenant's key."""

import asyncio
import itertools
import json
import re
from urllib.parse import quote, unquote, unquote_plus, urlencode

import pytest

from sardonyx.service.access.rules import ANYBODY, OPERATOR, RULES
from sardonyx.service.accounts.sources import _id
from tests.service.tenants.conftest import JOIN, User

SECRET = "s3cret"
"""In everything that the victim owns, and in the stream that only it reads."""
VICTIM = f"{SECRET}-corp"
HOOK = "http://127.0.0.1:9/"
FEED = f"{HOOK}{SECRET}.rss"


def routes_of(app):
    return {f"{method} {route.path}" for route in app.router.routes for method in route.methods - {"HEAD"}}


def test_each_route_has_an_access_rule(site):
    site.start()
    assert routes_of(site.client.app) == set(RULES)


def test_a_route_without_a_rule_is_closed_to_tenants(site):
    operator = site.start()
    site.client.app.get("/v1/added")(lambda: "the application's")
    assert operator.get("/v1/added") == "the application's"
    assert "tenant's API key cannot" in site.tenant("acme").refused(403, "GET", "/v1/added")


def furnish(site):
    """A tenant with one of everything."""
    operator, private = site.operator, f"{SECRET}-stream"
    victim = site.tenant(VICTIM, ["shop", private], publish_streams=["shop"], feeds=1)
    for user in (victim, operator):
        user.ok("POST", "/v1/sources.opml?stream=shop", f"<opml><outline text='{SECRET}' xmlUrl='{FEED}'/></opml>")
    assert {each["id"] for each in operator.get("/v1/sources")} == set(VALUES["source_id"])
    victim.ok("PUT", f"/v1/endpoints/{SECRET}-owner", {"url": HOOK + SECRET})
    victim.ok("PUT", "/v1/endpoints/hook", {"url": HOOK + SECRET, "owner": f"{SECRET}-owner"})
    victim.ok("POST", "/v1/endpoints/hook/pause")
    victim.subscribe("mine", f"/*[not(@{SECRET})]", stream="shop", endpoint="hook")
    victim.subscribe(f"{SECRET}-all", "/*", stream=private)
    victim.subscribe(f"{SECRET}-made", f"<{SECRET}>{{/*}}</{SECRET}>", stream="shop", language="xquery")
    victim.subscribe(f"{SECRET}-fails", "<a>{xs:integer(/order/sku)}</a>", stream="shop", language="xquery")
    victim.subscribe(f"{SECRET}-join", f"SELECT <{SECRET}/> FROM {JOIN} PUBLISH pairs", stream="shop", language="xscl")
    victim.subscribe(f"{SECRET}-absent", JOIN.replace("FOLLOWED", "NOT FOLLOWED"), stream=private, language="xscl")
    victim.subscribe(f"{SECRET}-pairs", "/*", stream="pairs")
    victim.subscribe(f"{SECRET}-suspended", "/*", stream="shop")
    victim.subscribe(f"{SECRET}-paused", "/*", stream="shop", paused=True)
    victim.ok("PATCH", "/v1/subscriptions/mine", {"display_name": f"{SECRET} name"})
    victim.ok("POST", "/v1/feeds", {"subscription_id": "mine"})
    operator.subscribe(f"{SECRET}-operator", "/*")
    channel = {"kind": "push", "server": HOOK, "token": SECRET, "tenants": [VICTIM]}
    operator.ok("PUT", f"/v1/channels/{SECRET}-operator", channel)
    operator.ok("PUT", f"/v1/endpoints/{SECRET}-operator", {"url": HOOK + SECRET})
    operator.ok("PUT", "/v1/notices/address", {"channel": f"{SECRET}-operator", "recipient": SECRET})
    for prefix, user in (("", operator), (f"@{VICTIM}:", victim)):
        site.service.stages.publishing.conditions.about(prefix + FEED, "shop").event("source-loss", SECRET)
        assert SECRET in user.get("/notices")
    operator.publish(private, f"{SECRET}-1", f"<{SECRET}><order><sku>K</sku></order></{SECRET}>")
    victim.publish("shop", "o1", "<order><sku>K</sku></order>")
    victim.publish("shop", "s1", "<ship><sku>K</sku></ship>")
    assert victim.ask("PUT", f"/v1/streams/shop/documents/{SECRET}-broken", f"<{SECRET}").status_code == 422
    for user in (victim, operator):
        user.ok("POST", "/upload", files={"files": (f"{SECRET}.xml", f"<a>{SECRET}</a>")}, data={"stream": "shop"})
    site.service.suspend({f"@{VICTIM}:{SECRET}-suspended": SECRET}, None)
    site.settle()
    assert victim.told(f"{SECRET}-pairs")
    assert SECRET in victim.get("/matches")
    assert [each["kind"] for each in victim.get("/v1/dead-letters")] == ["dynamic_error"]
    assert len(victim.get("/v1/documents")) == 4
    return victim


def holdings(operator):
    """Everything that is not the other tenant's."""
    lists = ("subscriptions", "endpoints", "keys", "notifications", "dead-letters", "documents", "tenants", "sources")
    rows = [row for name in lists for row in operator.get(f"/v1/{name}?limit=1000")]
    rows.append(operator.get(f"/v1/channels/{SECRET}-operator"))
    rows.append({"samples": operator.get("/documents.csv?show=samples")})
    varying = {"notifications", "usage", "match_count", "last_matched_at"}
    polled = {"status", "checked_at", "due_at", "failures", "error"}
    rows = [{name: row[name] for name in row.keys() - (polled if "address" in row else varying)} for row in rows]
    return [row for row in rows if not re.search("other", json.dumps(row))]


IDS = ["mine", "hook", f"@{VICTIM}:mine", f"@{VICTIM}:hook", f"{SECRET}-operator", f"../@{VICTIM}:mine"]
ENDPOINTS = "id,url,owner\n" + "".join(f"{name},{HOOK},\nowned-{at},{HOOK},{name}\n" for at, name in enumerate(IDS))
STREAMS = ["shop", f"{SECRET}-stream", "notices", "pairs", f"@{VICTIM}:notices", f"@{VICTIM}:pairs"]
VALUES = {
    "subscription_id": IDS,
    "endpoint_id": IDS,
    "name": ["x", f"{SECRET}-operator"],
    "number": range(1, 7),
    "stream": STREAMS,
    "document_id": [f"{SECRET}-1"],
    "source_id": [_id((prefix + FEED, "shop")) for prefix in ("", f"@{VICTIM}:")],
    "tenant_id": [VICTIM, "other"],
}
"""For each parameter of a path what may reach the victim's; any other parameter is "x"."""


def variants(positions):
    """Fields for the query, a form or a JSON body, with the `IDS` and `STREAMS` at these positions."""
    yield {}
    for at in positions:
        name, stream = IDS[at], STREAMS[at]
        yield {"subscription_id": name, "subscription": name, "changes": name, "document": at + 1}
        yield {"stream": stream, "query": "/*", "draft": {"query": "/*", "stream": stream}, "do": "save"}
        yield {"words": "K", "stream": stream, "to": f"endpoint:{name}", "name": name, "alert": name, "do": "save"}
        sample = {"stream": stream, "document": at + 1, "reply_stream": STREAMS[1], "reply_document": at + 1}
        yield {"kind": ("absence", "filter")[at % 2], **sample}
        yield {"query": "/*", "endpoint": name, "url": HOOK, "owner": name, "endpoint_id": name}
        yield {"draft": {"query": "/*"}, "document": at + 1, "do": "discard", "kind": "dynamic_error"}
        yield {"draft": {"query": JOIN, "language": "xscl"}, "payload": "<a/>", "others": [{"document": at + 1}]}
    yield {"title": "taken", "every_seconds": 3600, "edit": VALUES["source_id"][1], "checked": VALUES["source_id"][0]}
    yield {"search": SECRET[:-1], "q": SECRET[:-1], "after": 0, "matched": True}
    yield {"q": SECRET[:-1], "since": "2000-01-01", "after": 0}
    yield {"q": f"{SECRET}-1", "show": "samples", "after": 0}
    yield {"name": "other", "scopes": ["admin"], "tenant": VICTIM, "follow": True, "suspended": True, "after": 0}
    yield {"paused": True, "display_name": "other"}


def requests_of(route, schemas, is_exhaustive):
    """Requests with every path and every variant. Unless `is_exhaustive`, the paths share out the variants' ids."""
    (method,) = route.methods - {"HEAD"}
    names = re.findall(r"{(\w+)(?::\w+)?}", route.path)
    operation = schemas["paths"].get(route.path_format, {}).get(method.lower(), {})
    body = re.search(r'"application/json": {.*?/schemas/([\w-]+)', json.dumps(operation.get("requestBody", {})))
    paths = list(itertools.product(*(VALUES.get(name, ["x"]) for name in names)))
    step = 1 if is_exhaustive else min(len(paths), len(IDS))
    # The offset pairs the tenant's own ids in a path with the victim's ids in the fields.
    for number, values in enumerate(paths, IDS.index(f"@{VICTIM}:mine")):
        path = route.path_format.format(
            **{name: quote(str(each), safe="") for name, each in zip(names, values, strict=True)}
        )
        seen = set()
        for fields in variants(range(number % step, len(IDS), step)):
            if body:
                taken = schemas["components"]["schemas"][body[1]]["properties"]
            elif operation:
                taken = [each["name"] for each in operation.get("parameters", ()) if each["in"] == "query"]
            else:  # the console's pages are not described
                taken = () if names and method == "GET" else fields
            fields = {name: value for name, value in fields.items() if name in taken}
            if (text := json.dumps(fields)) not in seen:
                seen.add(text)
                if body:
                    yield method, path, "", "application/json", text
                elif method == "GET" or operation:
                    rows = ENDPOINTS if path == "/v1/endpoints" else "id,query\nmine,/*\n"
                    yield method, path, urlencode(fields), "text/csv", "" if method == "GET" else rows
                else:
                    yield method, path, "", "application/x-www-form-urlencoded", urlencode(fields)


async def response_to(app, key, method, path, query, kind, body):
    """Status and text; of an endless response, its first moments."""
    headers = {"authorization": f"Bearer {key}", "content-type": kind, "content-length": str(len(body)), "host": "test"}
    scope = {
        "type": "http", "method": method, "scheme": "http", "path": unquote(path), "raw_path": path.encode(),
        "query_string": query.encode(), "headers": [(name.encode(), each.encode()) for name, each in headers.items()],
    }  # fmt: skip
    incoming, sent = asyncio.Queue(), []
    incoming.put_nowait({"type": "http.request", "body": body.encode()})

    async def send(message):
        if not sent and (b"x-accel-buffering", b"no") in message["headers"]:
            asyncio.get_running_loop().call_later(0.05, incoming.put_nowait, {"type": "http.disconnect"})
        sent.append(message)

    await app(scope, incoming.get, send)
    return sent[0]["status"], str(sent[0]["headers"]) + b"".join(each.get("body", b"") for each in sent[1:]).decode()


@pytest.mark.parametrize(
    ("site", "is_exhaustive"),
    [("sqlite", False), *(pytest.param(kind, True, marks=pytest.mark.soak) for kind in ("sqlite", "postgresql"))],
    indirect=["site"],
)
def test_no_route_shows_or_changes_what_another_tenant_has(site, is_exhaustive):
    # On a slow machine, the failing feeds would outlast the default timeout, and cause notices.
    operator = site.start(streams={f"{SECRET}-stream": {"profile": "cap"}}, broker={"joins": {"hold_timeout": "1 d"}})
    furnish(site)
    other = site.tenant("other", scopes=["admin"], publish_streams=["own"], feeds=1)
    before, schemas, statuses = holdings(operator), operator.get("/v1/openapi.json"), {}
    assert sum(SECRET in json.dumps(row) for row in before) > 20
    for route in site.client.app.router.routes:
        for request in requests_of(route, schemas, is_exhaustive):
            if not site.service.keys.find(other.key):  # it has revoked its own key
                other = site.tenant("other", publish_streams=["own"], feeds=1)
            status, text = site.client.portal.call(response_to, site.client.app, other.key, *request)
            statuses.setdefault(f"{request[0]} {route.path}", set()).add(status)
            assert status < 500, (request, text)
            # A response may repeat what was asked for.
            asked, text = unquote_plus(" ".join(request)), unquote(text)
            for given in (*IDS, *STREAMS, f"{SECRET}-1", VICTIM):
                text = text.replace(given, "") if SECRET in given and given in asked else text
            assert SECRET not in text, (request, text)
        for name in ("subscriptions", "endpoints"):
            for row in other.get(f"/v1/{name}") if site.service.keys.find(other.key) else ():
                other.ask("DELETE", f"/v1/{name}/{quote(row[f'{name[:-1]}_id'], safe='')}")
    assert holdings(operator) == before
    assert statuses.keys() == RULES.keys()
    for route, rule in RULES.items():
        assert (statuses[route] == {403}) == (rule == OPERATOR) or rule in (ANYBODY, "publish"), (
            route,
            statuses[route],
        )


@pytest.mark.parametrize("scope", ["read", "subscribe", "publish"])
def test_a_tenants_key_opens_the_routes_of_its_scope(site, scope):
    site.start()
    key = site.tenant("acme", scopes=[scope], publish_streams=["x"]).key
    allowed = {scope, "read"} if scope == "subscribe" else {scope}
    for route, rule in RULES.items():
        method, path = re.sub(r"{.*?}", "x", route).split()
        status, _ = site.client.portal.call(response_to, site.client.app, key, method, path, "", "text/xml", "")
        is_open = rule in allowed and (path.startswith("/v1/") or "read" in allowed)  # a form's response is a page
        assert rule == ANYBODY or (status != 403) == is_open, (route, status)
    assert User(site, "sx_unknown").ask("GET", "/v1/tenant").status_code == 401
