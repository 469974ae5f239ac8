"""Requests for every route and page, which name what other accounts have."""

import asyncio
import inspect
import itertools
import json
import re
from functools import cache
from urllib.parse import quote, unquote, urlencode

from pydantic import BaseModel

from tests.service.tenants.conftest import JOIN
from tests.service.tenants.marks import GRANTED, OPERATORS, PRIVATE, VICTIM, VICTIMS, source_ids

IDS = [f"@{VICTIM}:mine", f"@{VICTIM}:hook", "hook", "mine", f"{OPERATORS}-all", f"../@{VICTIM}:mine"]
STREAMS = [f"@{VICTIM}:notices", PRIVATE, "shop", f"@{VICTIM}:pairs", "notices", "pairs"]
NAMED = [*IDS, *STREAMS, f"{GRANTED}-1", f"{OPERATORS}-channel", VICTIM]
"""What requests name, and so responses may repeat."""


@cache
def _reads_undeclared_fields(endpoint):
    return re.search(r"query_params|\.form\(|_read\w*\(request", inspect.getsource(endpoint)) is not None


def _declared(dependant):
    """The names of the fields of a query or a form that a route declares."""
    for field in (*dependant.query_params, *dependant.body_params):
        kind = field.field_info.annotation
        yield from kind.model_fields if inspect.isclass(kind) and issubclass(kind, BaseModel) else [field.alias]
    for each in dependant.dependencies:
        yield from _declared(each)


class Requests:
    """Makes the requests for a furnished service, each as method, path, query, content type and body."""

    def __init__(self, operator, web):
        self._schemas = operator.get("/v1/openapi.json")
        self._web = web
        self._sources = source_ids(web)
        newest = {each["stream"]: each["number"] for each in operator.get("/v1/documents?limit=1000")[::-1]}
        streams = (PRIVATE, f"@{VICTIM}:notices", "news", "shop", "internal")
        self._numbers = [*victims_samples(operator), *(newest[stream] for stream in streams)]
        letters = [each["number"] for each in operator.get("/v1/dead-letters")]
        keys = [each["number"] for each in operator.get("/v1/keys") if each["tenant"] == VICTIM]
        self._numbers_of = {"dead-letters": letters, "keys": keys, "documents": self._numbers[:4]}
        self._values = {
            "subscription_id": [IDS[0], *IDS[3:]],
            "endpoint_id": [IDS[1], "hook", "moved"],
            "name": ["push", f"{OPERATORS}-channel"],
            "stream": STREAMS[:3],
            "document_id": [f"{GRANTED}-1"],
            "source_id": self._sources,
            "tenant_id": [VICTIM, "other"],
        }
        """For each parameter of a path, what may reach another account; any other parameter is "x"."""

    def _variants(self, positions, url):
        """Fields for the query, a form or a JSON body, with the `IDS` and `STREAMS` at these positions."""
        for at in positions:
            name = IDS[at]
            stream = STREAMS[at]
            number = self._numbers[at]
            yield {"subscription_id": name, "subscription": name, "changes": name, "document": number}
            yield {"stream": stream, "query": "/*", "draft": {"query": "/*", "stream": stream}, "do": "save"}
            yield {"words": "K", "stream": stream, "to": f"endpoint:{name}", "name": name, "alert": name, "do": "save"}
            reply = {"reply_stream": PRIVATE, "reply_document": number}
            yield {"kind": ("absence", "filter")[at % 2], "stream": stream, "document": number, **reply}
            yield {"query": "/*", "endpoint": name, "url": url, "owner": name, "endpoint_id": name}
            yield {"draft": {"query": "/*"}, "document": number, "do": "discard", "kind": "dynamic_error"}
            yield {"draft": {"query": JOIN, "language": "xscl"}, "payload": "<a/>", "others": [{"document": number}]}
        yield {"title": "taken", "every_seconds": 3600, "edit": self._sources[1], "checked": self._sources[0]}
        for text in (VICTIMS[:-1], OPERATORS[:-1]):
            yield {"search": text, "q": text, "after": 0, "matched": True}
        yield {"q": GRANTED[:-1], "since": "2000-01-01", "after": 0}
        yield {"q": f"{GRANTED}-1", "show": "samples", "after": 0}
        yield {"name": "other", "scopes": ["admin"], "tenant": VICTIM, "follow": True, "suspended": True, "after": 0}
        yield {"paused": True, "display_name": "other"}

    def of(self, route, count, account):
        """A route's requests, for every value of its path, with the first `count` ids and streams in their fields.

        Unless these are all, the paths share them out. The webhooks that they make are received as `account`.
        """
        (method,) = route.methods - {"HEAD"}
        url = f"{self._web.url}/{account}/"
        names = re.findall(r"{(\w+)(?::\w+)?}", route.path)
        operation = self._schemas["paths"].get(route.path_format, {}).get(method.lower(), {})
        body = re.search(r'"application/json": {.*?/schemas/([\w-]+)', json.dumps(operation.get("requestBody", {})))
        if body:
            taken = self._schemas["components"]["schemas"][body[1]]["properties"]
        elif operation or not _reads_undeclared_fields(route.endpoint):
            taken = set(_declared(route.dependant))
        else:
            taken = None
        known = self._values | {"number": self._numbers_of.get(route.path.removeprefix("/v1").split("/")[1], [1, 2])}
        if method == "PUT":  # the stream's readers would get the mark in the id
            del known["document_id"]
        paths = list(itertools.product(*(known.get(name, ["x"]) for name in names)))
        step = 1 if count in (0, len(IDS)) else min(len(paths), count)
        # The offset pairs the caller's own ids in a path with the victim's ids in the fields.
        for number, values in enumerate(paths, -1):
            quoted = {name: quote(str(each), safe="") for name, each in zip(names, values, strict=True)}
            path = route.path_format.format(**quoted)
            variants = self._variants(range(number % step, count, step), url) if count else []
            own = ({name: it for name, it in each.items() if taken is None or name in taken} for each in variants)
            for text, fields in {json.dumps(each): each for each in ({}, *own)}.items():
                if body:
                    yield method, path, "", "application/json", text
                elif method == "GET":
                    yield method, path, urlencode(fields), "text/csv", ""
                elif operation:
                    yield method, path, urlencode(fields), *_upload(path, url)
                else:
                    yield method, path, "", "application/x-www-form-urlencoded", urlencode(fields)


def _upload(path, url):
    if path.startswith("/v1/streams/"):
        return "text/xml", "<order><sku>L</sku></order>"
    if path == "/v1/endpoints":
        rows = (f"{name},{url},\nowned-{at},{url},{name}\n" for at, name in enumerate(IDS[:4]))
        return "text/csv", "id,url,owner\n" + "".join(rows)
    return "text/csv", f"id,query,stream\nmine,/*,\n@{VICTIM}:mine,/*,\nread,/*,@{VICTIM}:notices\n"


def victims_samples(operator):
    """The numbers of the victim's uploaded samples."""
    rows = operator.site.service.documents(stream="shop", with_samples=True)
    return [each.number for each in rows if each.is_sample and VICTIMS in each.document_id]


async def response_to(app, key, method, path, query, kind, body):
    """Status and text; of an endless response, its first moments."""
    headers = {"authorization": f"Bearer {key}", "content-type": kind, "content-length": str(len(body)), "host": "test"}
    scope = {
        "type": "http", "method": method, "scheme": "http", "path": unquote(path), "raw_path": path.encode(),
        "query_string": query.encode(), "headers": [(name.encode(), each.encode()) for name, each in headers.items()],
    }  # fmt: skip
    incoming = asyncio.Queue()
    sent = []
    incoming.put_nowait({"type": "http.request", "body": body.encode()})

    async def send(message):
        if not sent and (b"x-accel-buffering", b"no") in message["headers"]:
            asyncio.get_running_loop().call_later(0.05, incoming.put_nowait, {"type": "http.disconnect"})
        sent.append(message)

    await app(scope, incoming.get, send)
    return sent[0]["status"], str(sent[0]["headers"]) + b"".join(each.get("body", b"") for each in sent[1:]).decode()
