"""Every route and page, tried with every kind of key."""

import itertools
import json
import logging
import re
from typing import NamedTuple
from urllib.parse import quote, unquote, unquote_plus

import pytest

from sardonyx.service.access.rules import ANYBODY, OPERATOR, RULES
from tests.service.clock import SimulatedClock
from tests.service.tenants import marks
from tests.service.tenants.conftest import User
from tests.service.tenants.marks import FEED_URLS, GRANTED, HOOK_URLS, OPERATORS, REMOVED, SIGNING, VICTIM, VICTIMS
from tests.service.tenants.probing import IDS, NAMED, Requests, response_to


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


class Caller(NamedTuple):
    """A kind of key, and the marks that it may see."""

    tenant: str | None
    scopes: list[str]
    sees: set[str]
    exports: tuple[str, ...] = ()
    """The accounts whose whole URLs it may export."""
    tries: int = 0
    """How many of the `IDS` it also tries in queries, forms and bodies."""

    @property
    def account(self):
        """Who receives the webhooks that it makes."""
        if self.tenant is None:
            return "admin" if "admin" in self.scopes else "operator"
        return "victim" if self.tenant == VICTIM else "reader"


OF_OPERATOR = {OPERATORS, GRANTED, REMOVED}
OF_VICTIM = {VICTIMS, GRANTED, REMOVED}
CALLERS = [
    Caller("reader", ["publish"], set()),
    Caller(None, ["read"], OF_OPERATOR),
    Caller(VICTIM, ["read"], OF_VICTIM),
    Caller("other", ["admin"], set(), tries=3),
    Caller(None, ["publish"], {OPERATORS}),
    Caller(None, ["subscribe"], OF_OPERATOR),
    Caller(None, ["read", "subscribe", "publish"], {*OF_OPERATOR, SIGNING["operator"]}, tries=2),
]
"""None of them may change what the victim has. Those that change least come first."""
OWNERS = [
    Caller(VICTIM, ["subscribe"], {*OF_VICTIM, SIGNING["victim"]}),
    Caller(VICTIM, ["admin"], {*OF_VICTIM, SIGNING["victim"]}, ("victim",)),
    Caller(None, ["admin"], {*OF_OPERATOR, *OF_VICTIM, *SIGNING.values()}, ("operator", "victim")),
]
EXPORTS = {"/v1/endpoints.jsonl": HOOK_URLS, "/v1/sources.opml": FEED_URLS}
RECEIVERS = {
    "operator": OF_OPERATOR,
    "victim": OF_VICTIM,
    "partner": OF_VICTIM - {REMOVED},
    "reader": set(),
    "admin": OF_OPERATOR | OF_VICTIM,
}
"""The marks that the webhooks and channels of each account may get."""


def marks_in(text):
    return {mark for mark in marks.ALL if mark in text}


def is_removal(route):
    return "DELETE" in route.methods or re.search("remove|revoke|change", route.path) is not None


class Tour:
    """Calls routes, and checks the marks in their responses."""

    def __init__(self, site, web, is_exhaustive):
        self._site = site
        self._requests = Requests(site.operator, web)
        self._is_exhaustive = is_exhaustive
        self._keys = {}
        self._renamings = itertools.count()
        self.seen = set()
        """The marks in all responses."""

    def key_of(self, caller):
        """A valid key, also after the caller has revoked its last."""
        keys = self._site.service.keys
        kind = (caller.tenant, *caller.scopes)
        if kind not in self._keys or not keys.find(self._keys[kind]):
            self._keys[kind] = keys.make("other", caller.scopes, tenant=caller.tenant)
        return self._keys[kind]

    def call(self, caller, route, key=None):
        """Make a caller's requests for a route; returns their statuses."""
        client = self._site.client
        statuses = set()
        exported = {EXPORTS[route.path][owner] for owner in caller.exports if route.path in EXPORTS}
        for request in self._requests.of(route, len(IDS) if self._is_exhaustive else caller.tries, caller.account):
            own_key = self.key_of(caller) if key is None else key
            status, text = client.portal.call(response_to, client.app, own_key, *request)
            assert status < 500, (caller, request, text)
            asked = unquote_plus(" ".join(request))
            text = unquote(text)
            for name in NAMED:
                text = text.replace(name, "") if name in asked and marks_in(name) else text
            assert not (leaked := marks_in(text) - caller.sees - exported), (caller, request, around(leaked, text))
            self.seen |= marks_in(text)
            statuses.add(status)
            if status == 303 and route.path.startswith("/rename-subscription/") and marks_in(unquote(request[-1])):
                # The caller has typed a mark as a name, which later pages would rightly show.
                renamed = (*request[:-1], f"name=other-{next(self._renamings)}")
                assert client.portal.call(response_to, client.app, own_key, *renamed)[0] == 303
            if status in (401, 403) and re.search("send a valid API key|API key (allows|reads|cannot)", text):
                break  # the gate refuses the route, whatever the request names
        return statuses

    def visit(self, caller, routes, key=None):
        """Returns the statuses of each route."""
        statuses = {}
        for route in routes:
            (method,) = route.methods - {"HEAD"}
            statuses[f"{method} {route.path}"] = self.call(caller, route, key)
            if caller.tenant == "other" and method != "GET":
                self._clear(caller)
            elif caller.tenant == VICTIM and caller in OWNERS and method != "GET":
                self._clear(caller, OPERATORS)  # it may give the operator's names to objects of its own
        return statuses

    def _clear(self, caller, mark=""):
        """Delete the tenant's own subscriptions and endpoints whose ids contain the mark."""
        user = User(self._site, self.key_of(caller))
        account = self._site.service.account(caller.tenant)
        for each in account.subscriptions():
            if mark in each.subscription.subscription_id:
                user.ask("DELETE", f"/v1/subscriptions/{quote(each.subscription.subscription_id, safe='')}")
        for each in account.endpoints():
            if mark in each.endpoint_id:
                user.ask("DELETE", f"/v1/endpoints/{each.endpoint_id}?discard=true")


def around(found, text):
    return [re.search(f"(?s).{{0,200}}{mark}.{{0,100}}", text)[0] for mark in found]


def holdings(site, mark):
    """The objects that have a mark, without their counts and the states of polls."""
    lists = ("subscriptions", "endpoints", "keys", "dead-letters", "documents", "tenants", "sources")
    rows = [row for name in lists for row in site.operator.get(f"/v1/{name}?limit=1000")]
    rows.append(site.operator.get(f"/v1/channels/{OPERATORS}-channel"))
    rows += [{"sample": line} for line in site.operator.get("/documents.csv?show=samples").splitlines()]
    varying = {"notifications", "usage", "match_count", "last_matched_at", "cursor", "waiting"}
    varying |= {"status", "checked_at", "due_at", "failures", "error", "warnings"}
    rows = [{name: row[name] for name in row.keys() - varying} for row in rows]
    return [row for row in rows if mark in (text := json.dumps(row)) and "other" not in text]


@pytest.mark.parametrize(
    ("site", "is_exhaustive"),
    [("sqlite", False), *(pytest.param(kind, True, marks=pytest.mark.soak) for kind in ("sqlite", "postgresql"))],
    indirect=["site"],
)
def test_no_mark_appears_where_it_was_not_granted(site, is_exhaustive, refusing_address, caplog):
    """The routes are those of the application, so a new one is called too."""
    caplog.set_level(logging.DEBUG, "sardonyx")
    with marks.serving() as web, site.running:
        site.start(SimulatedClock(), **marks.settings(web, refusing_address))
        victim = marks.furnish(site, web)
        site.tenant("other", ["shop", "news"], publish_streams=["own"], feeds=1)
        feed_key = victim.ok("POST", "/v1/feeds", {"subscription_id": "redacted"})["url"].rpartition("key=")[2]
        tour = Tour(site, web, is_exhaustive)
        routes = sorted(
            site.client.app.router.routes, key=lambda route: (is_removal(route), "GET" not in route.methods)
        )

        tour.visit(Caller(None, [], set()), routes, key="")
        tour.visit(Caller(VICTIM, [], OF_VICTIM - {REMOVED}), routes, key=feed_key)
        assert marks_in(User(site, feed_key).get("/v1/feed.atom?subscription_id=redacted")) - {VICTIMS} == {GRANTED}
        for caller in OWNERS:  # while all marks are still there
            tour.visit(caller, [route for route in routes if "GET" in route.methods])
        assert tour.seen == marks.ALL - {marks.PASSWORD}

        before = {mark: holdings(site, mark) for mark in (VICTIMS, OPERATORS)}
        assert len(before[VICTIMS]) > 15
        for caller in CALLERS:
            statuses = tour.visit(caller, routes)
            assert statuses.keys() == RULES.keys()
            if caller.tenant == "other":
                assert holdings(site, OPERATORS) == before[OPERATORS]
                for route, rule in RULES.items():
                    assert (statuses[route] == {403}) == (rule == OPERATOR) or rule in (ANYBODY, "publish"), route
        after = holdings(site, VICTIMS)
        assert [row for row in before[VICTIMS] if row not in after] == []
        assert all("kind" in row for row in after if row not in before[VICTIMS]), "only dead letters are new"

        for caller in OWNERS:
            tour.visit(caller, [route for route in routes if "GET" not in route.methods])

    for account, granted in RECEIVERS.items():
        bodies = "".join(body for receiver, body in web.received if receiver == account)
        assert not (leaked := marks_in(bodies) - granted), (account, around(leaked, bodies))
        assert bodies or account == "admin", account
    assert not (leaked := marks_in(caplog.text) - OF_OPERATOR - OF_VICTIM), around(leaked, caplog.text)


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
