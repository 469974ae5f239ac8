"""Random edits that are sent at the same time give the answers and the state of some serial order."""

from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from itertools import permutations
from random import Random
from threading import Barrier

import pytest

from tests.property.profiles import SEED, rounds
from tests.service.tenants.conftest import on_both
from tests.service.tenants.conftest import only_settle as only_settle
from tests.service.tenants.conftest import site as site
from tests.service.tenants.visitor import Visitor

AT_ONCE = 4
PATH = "/v1/subscriptions/s"
URL = "http://127.0.0.1:9/"
"""Nothing is sent there, since all endpoints are paused."""
ENDPOINTS = ("one", "two", "spare")
VALUES = {
    "query": ["/a", "//a", "/a[@k]", "<r>{/a}</r>"],
    "language": ["xpath", "xquery", "xquery"],
    "stream": ["shop", "depot", None],
    "endpoint": [*ENDPOINTS, None],
    "expect_every_seconds": [1000, 2000, None],
    "display_name": ["First", "Second", None],
    "paused": [True, False],
}
NEW = dict.fromkeys(VALUES) | {"language": "xpath", "paused": False}
SCHEDULES = {"digest_at": [["08:00"], ["09:00"], []], "quiet_hours": ["22:00-07:00", None]}
KINDS = ("put", "put", "patch", "patch", "import", "import", "pause", "resume", "delete", "rename", "schedule", "drop")


@dataclass
class Model:
    """What the edits mean, one at a time."""

    subscription: dict | None
    waits_at: str
    """The endpoint of the subscription's only notification."""
    has_spare: bool
    schedule: dict
    owed_pauses: int = 0
    """An import judges a row, and then writes. Also a refused row switches its subscription off, in the second step."""

    def apply(self, kind, fields):
        """Whether an edit succeeds."""
        known = self.subscription
        match kind:
            case "schedule":
                self.schedule |= fields
            case "drop":
                if not self.has_spare or "spare" in (self.waits_at, known and known["endpoint"]):
                    return False
                self.has_spare = False
            case "put" | "import":
                is_registered = self._register((known or NEW) | fields)
                self.owed_pauses += owes_pause(kind, fields, is_registered)
                return is_registered
            case "switch off":
                if not self.owed_pauses:
                    return False
                self.owed_pauses -= 1
                if known:
                    known["paused"] = True
            case _ if known is None:
                return False
            case "delete":
                self.subscription = None
            case _:
                return self._register(known | fields)
        return True

    def _register(self, fields):
        is_invalid = fields["query"].startswith("<") and fields["language"] != "xquery"
        if is_invalid or (fields["endpoint"] == "spare" and not self.has_spare):
            return False
        if self.subscription is not None and self.subscription["endpoint"] == self.waits_at:
            self.waits_at = fields["endpoint"] or self.waits_at
        self.subscription = fields
        return True


def owes_pause(kind, fields, succeeded):
    return kind == "import" and not succeeded and fields.get("paused", False)


def random_edit(random):
    kind = random.choice(KINDS)
    choices = {"put": VALUES, "patch": VALUES, "import": VALUES, "schedule": SCHEDULES}.get(kind, {})
    fields = {name: random.choice(values) for name, values in choices.items() if random.random() < 0.4}
    if kind in ("put", "import"):
        fields["query"] = random.choice(VALUES["query"])
    fixed = {"pause": {"paused": True}, "resume": {"paused": False}, "rename": {"display_name": "Third"}}
    return kind, fixed.get(kind, fields)


def send(user, visitor, start, edit):
    """Whether an edit succeeds."""
    kind, fields = edit
    start.wait()
    if kind == "import":
        return user.load([{"id": "s", **fields}])["registered"] == 1
    if kind == "rename":
        response = visitor.send("POST", "/rename-subscription/s", {"name": fields["display_name"]}, follows=False)
    else:
        requests = {
            "put": ("PUT", PATH, fields),
            "patch": ("PATCH", PATH, fields),
            "delete": ("DELETE", PATH),
            "schedule": ("PUT", "/v1/endpoints/one", {"url": URL, **fields}),
            "drop": ("DELETE", "/v1/endpoints/spare"),
        }
        request = requests.get(kind, ("POST", f"{PATH}/{kind}"))
        response = user.ask(*request)
    assert response.status_code in (200, 201, 204, 303, 404, 409, 422), response.text
    return response.status_code < 400


def observed(user, service):
    endpoints = {each["endpoint_id"]: each for each in user.get("/v1/endpoints")}
    subscription = next(({name: each[name] for name in VALUES} for each in user.get("/v1/subscriptions")), None)
    (notification,) = service.notifications()
    assert sum(each["waiting"] for each in endpoints.values()) == 1
    schedule = {name: endpoints["one"][name] for name in SCHEDULES}
    return Model(subscription, notification.endpoint, "spare" in endpoints, schedule)


def is_serial(before, answered, after):
    pauses = [(("switch off", {}), True) for edit, succeeded in answered if owes_pause(*edit, succeeded)]
    for order in permutations(answered + pauses):
        model = deepcopy(before)
        if all(model.apply(*edit) == succeeded for edit, succeeded in order) and model == after:
            return True
    return False


def add_paused(user, name):
    user.ok("PUT", f"/v1/endpoints/{name}", {"url": URL})
    user.ok("POST", f"/v1/endpoints/{name}/pause")


@on_both
@rounds(24, 1000, few=12)
@pytest.mark.usefixtures("only_settle")
def test_concurrent_edits_have_the_result_of_a_serial_order(site, count):
    user = site.start()
    visitor = Visitor(site, user.key)
    for name in ENDPOINTS:
        add_paused(user, name)
    user.subscribe("s", "/a", endpoint="one")
    user.publish("shop", "d", "<a/>")
    random = Random(SEED)
    state = observed(user, site.service)
    with ThreadPoolExecutor(AT_ONCE) as pool:
        for _ in range(count):
            edits = [random_edit(random) for _ in range(AT_ONCE)]
            answered = list(zip(edits, pool.map(partial(send, user, visitor, Barrier(AT_ONCE)), edits), strict=True))
            before = state
            state = observed(user, site.service)
            assert is_serial(before, answered, state), (before, answered, state)
            if not state.has_spare:
                add_paused(user, "spare")
                state.has_spare = True
