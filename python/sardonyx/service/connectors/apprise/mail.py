"""`Item`, and the HTML part of a mail. Every text is escaped here, and the part loads nothing from elsewhere."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from html import escape

from sardonyx.service.delivery.passages import spans
from sardonyx.service.delivery.text import host_of

__all__ = ["Item", "page"]

_STYLE = """\
body{margin:0;background:#fff;color:#1c2128}
.page{max-width:640px;margin:0 auto;padding:20px 16px;overflow-wrap:anywhere;word-break:break-word;\
font:16px/1.5 system-ui,-apple-system,"Segoe UI",Roboto,Arial,sans-serif}
h1{font-size:22px;line-height:1.3;margin:0 0 12px}
h2{font-size:17px;line-height:1.35;margin:14px 0 4px;padding-top:14px;border-top:1px solid #e0e2e4}
p{margin:6px 0}
a{color:#1f5799}
h1 a,h2 a{text-decoration:none}
blockquote{margin:8px 0;padding:2px 12px;border-left:3px solid #1f5799}
table{border-collapse:collapse;margin:8px 0}
th,td{padding:3px 0;text-align:start;vertical-align:top}
th{padding-inline-end:16px;color:#565f6b;font-weight:400;white-space:nowrap}
.hit{background:#fbeed0}
.soft{color:#565f6b;font-size:14px}
.more{margin:20px 0;font-size:17px;font-weight:600}
.end{line-height:2;margin-top:24px;padding-top:8px;border-top:1px solid #e0e2e4}
@media (prefers-color-scheme:dark){body{background:#121519;color:#e8ebef}a{color:#8fbdf5}.soft,th{color:#a8b1bd}\
h2,.end{border-color:#30363f}blockquote{border-color:#8fbdf5}.hit{background:#423315}}"""


@dataclass(frozen=True, slots=True)
class Item:
    """What a message says of one notification. All of it is untrusted."""

    title: str
    text: str = ""
    link: str = ""
    subscription_id: str = ""
    """What people call the subscription: its display name, if it has one."""
    document_id: str = ""
    essential: frozenset[str] = frozenset()
    """Lines of the text that are shortened last, such as what to do."""
    searches: tuple[str, ...] = ()
    """What the subscription looks for with `sx:search`."""
    passage: str = ""
    """The line around the first match, unless the text begins with it."""
    is_search_hit: bool = False
    """Whether it is an article that a search has found, and that its link shows whole."""
    fields: tuple[tuple[str, str], ...] = ()
    """Labels and values, such as an invoice's amount or an article's feed; each is one line."""
    alert_link: str = ""
    """The page of the subscription."""
    timestamp: datetime | None = None
    """The time that the document states."""
    link_label: str = ""
    """The label of a link to this service. Other links are labelled with their host."""
    stop_link: str = ""
    """Where the reader can stop the subscription."""
    replaced_link: str | None = None
    """The document's link, if `link` is signed for this one notification instead."""

    @property
    def content(self) -> tuple[str, ...]:
        """Equal for the notifications that a message shows only once."""
        return self.document_id, self.title, self.text, self.link if self.replaced_link is None else self.replaced_link

    def field_lines(self, separator: str) -> str:
        """The fields as plain text."""
        return separator.join(map(": ".join, self.fields))


def page(
    heading: str,
    blocks: Sequence[tuple[Item, str]],
    more: str = "",
    note: str = "",
    footers: Sequence[str] = (),
    last_line: str = "",
) -> str:
    """A whole HTML document. Without a `heading`, the title of the only block takes its place.

    A block is an item as it is shown, and the line that names its subscriptions. `more` and `footers` are
    the service's own lines, of the form `label: URL`. So is `last_line`, whose URL is visible as text.
    """
    body = [f"<h1>{escape(heading)}</h1>"] if heading else []
    body += (_block(*each, "h2" if heading else "h1") for each in blocks)
    if more:
        body.append(f'<p class="more">{_labelled(more)}</p>')
    if end := "<br>".join(filter(None, (escape(note), *map(_labelled, filter(None, footers))))):
        body.append(f'<p class="end soft">{end}</p>')
    if last_line:
        label, _, url = last_line.rpartition(": ")
        body.append(f'<p class="soft">{escape(label)}: {_link(url, url)}</p>')
    head = (
        '<meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">'
        f'<meta name="color-scheme" content="light dark"><title>{escape(heading or blocks[0][0].title)}</title>'
    )
    start = f'<!doctype html>\n<html lang="und"><head>{head}\n<style>\n{_STYLE}\n</style></head>'
    return "\n".join((start, '<body><div class="page" role="main">', *body, "</div></body></html>"))


def _highlighted(text: str, searches: Sequence[str]) -> str:
    parts, done = [], 0
    for start, end in spans(text, searches):
        parts.append(f'{escape(text[done:start])}<b class="hit">{escape(text[start:end])}</b>')
        done = end
    return "".join(parts) + escape(text[done:])


def _link(url: str, text: str, searches: Sequence[str] = ()) -> str:
    label = _highlighted(text, searches)
    return f'<a href="{escape(url)}">{label}</a>' if host_of(url) else label


def _labelled(line: str) -> str:
    label, _, url = line.rpartition(": ")
    return _link(url, label)


def _block(block: Item, source: str, tag: str) -> str:
    """The title is the link. The host stands below it, since a title could pose as any address."""
    parts = [f'<{tag} dir="auto">{_link(block.link, block.title, block.searches)}</{tag}>']
    if block.fields and tag == "h1" and not block.is_search_hit:
        rows = (f'<tr><th scope="row">{escape(k)}</th><td dir="auto">{escape(v)}</td></tr>' for k, v in block.fields)
        parts.append("\n".join(("<table>", *rows, "</table>")))
    elif block.fields:
        shown = " · ".join(f"{escape(label)}: <bdi>{escape(value)}</bdi>" for label, value in block.fields)
        parts.append(f'<p class="soft">{shown}</p>')
    if block.passage:
        parts.append(f'<blockquote dir="auto">{_highlighted(block.passage, block.searches)}</blockquote>')
    for line in filter(None, block.text.split("\n")):
        text = _highlighted(line, block.searches)
        parts.append(f'<p dir="auto"><b>{text}</b></p>' if line in block.essential else f'<p dir="auto">{text}</p>')
    if block.link_label and tag == "h1":
        parts.append(f'<p class="more">{_link(block.link, block.link_label)}</p>')
    host = "" if block.link_label else host_of(block.link)
    origin = _link(block.link, f"Read at {host}") if host and tag == "h1" else escape(host)
    if below := " · ".join(filter(None, (origin, escape(source)))):
        parts.append(f'<p class="soft">{below}</p>')
    return "\n".join(parts)
