"""Writes a data folder in which the installed release has polled feeds: `python feeds.py FOLDER`."""

import asyncio
import lzma
import sys
import tempfile
from pathlib import Path

from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sardonyx import Subscription
from sardonyx.service import Service, ServiceSettings

STREAMS = {
    "plain": "rss", "counter": "rss", "latin": "rss", "wave": "rss", "korean": "rss", "header": "rss",
    "nameless": "rss", "old-atom": "atom", "whole": None, "linked": "cap", "envelope": "cap",
}  # fmt: skip


def pages(entries, views):
    """The body and charset at each path."""
    numbers = range(entries, 0, -1)

    def rss(body, declared="utf-8", actual=None):
        items = "".join(f"\n{' ' * 8}<item>{body.format(n=n)}</item>" for n in numbers)
        text = f"<?xml version='1.0' encoding='{declared}'?><rss><channel>{items}\n</channel></rss>"
        return text.encode(actual or declared)

    def alert(n):
        return f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{n}</identifier></alert>"

    objects = "".join(
        f"<contentObject><xmlContent><embeddedXMLContent>{alert(n)}</embeddedXMLContent></xmlContent></contentObject>"
        for n in numbers
    )
    old_entries = "".join(f"<entry><id>{n}</id></entry>" for n in numbers)
    texts = {
        "old-atom": f"<feed xmlns='http://purl.org/atom/ns#'>{old_entries}</feed>",
        "whole": f"<level>{entries}</level>",
        "envelope": f"<EDXLDistribution xmlns='urn:oasis:names:tc:emergency:EDXL:DE:1.0'>{objects}</EDXLDistribution>",
        **{f"alert-{n}": alert(n) for n in numbers},
    }
    return {name: (text.encode(), None) for name, text in texts.items()} | {
        "plain": (rss("<guid>{n}</guid><link>page</link>"), None),
        "counter": (rss(f"<guid>{{n}}</guid><views>{views}</views>"), None),
        "latin": (rss("<guid>“é{n}”</guid>", "iso-8859-1", "cp1252"), None),
        # Python and the core decode this character differently.
        "wave": (rss("<guid>{n}\u301c</guid>", "shift_jis"), None),
        # With a character beyond the declared charset, the release cut the entries one byte early.
        "korean": (rss("<guid>{n}</guid>", "euc-kr").replace(b"<guid>1<", "<guid>똠<".encode("cp949")), None),
        "header": (rss("<guid>ö{n}</guid>", "iso-8859-1", "utf-8"), "utf-8"),
        "nameless": (rss("<description>{n}</description>"), None),
        "linked": (rss(f"<link>alert-{{n}}</link><views>{views}</views>"), None),
    }


async def poll(folder, url, password):
    from sardonyx.service import sources  # where the release has `run`

    streams = {
        name: {"profile": profile, "sources": [{"feed": f"{url.replace('//', f'//reader:{password}@')}/{name}"}]}
        for name, profile in STREAMS.items()
    }
    service = Service(ServiceSettings(data=folder, streams=streams))
    service.register(Subscription("all", "/*"))
    polling = asyncio.create_task(sources.run(service))
    await asyncio.sleep(5)
    polling.cancel()
    await asyncio.gather(polling, return_exceptions=True)
    await service.close()


async def main(target):
    async def answer(request):
        body, charset = pages(entries=2, views=1)[request.path[1:]]
        return web.Response(body=body, content_type="text/xml", charset=charset)

    with tempfile.TemporaryDirectory() as folder:
        async with RawTestServer(answer) as server:
            for password in ("first-s3cret", "second-s3cret"):
                await poll(folder, str(server.make_url("")), password)
        target.mkdir(parents=True, exist_ok=True)
        (target / "sardonyx.db.xz").write_bytes(lzma.compress(Path(folder, "sardonyx.db").read_bytes()))


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1])))
