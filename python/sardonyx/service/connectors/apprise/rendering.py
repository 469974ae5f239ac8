"""`Rendering`: what an Apprise plugin makes of plain text, and whether the result fits its service."""

from __future__ import annotations

import html
import json
import quopri
import re
from typing import Any

from sardonyx.service.connectors.apprise.messages import Layout
from sardonyx.service.connectors.apprise.services import traits_of

__all__ = ["Rendering"]

_MAIL_BYTES = 200_000
_LEAST_HTML_BYTES = 10_000
"""A smaller mail needs its room for the text."""
_MIME_BYTES = 500
"""The boundaries and headers of a mail's two parts."""
_TITLE_MARKUP = 8
"""Room for what plugins put around a title when they join it to the body, such as `**` and a line break."""
_LIST_ITEM = re.compile(r"^(?=([-+]|\d+[.)])(\s|$))", re.MULTILINE)


class Rendering:
    """Measures a message by running the plugin's own preparation on it, which makes no connection.

    That preparation converts the format and escapes for the service's dialect. Like its plugin, a rendering is not
    thread-safe.
    """

    def __init__(self, plugin: Any, message_bytes: int | None, *, is_smtp: bool) -> None:
        self._plugin = plugin
        self._is_smtp = is_smtp
        self._traits = traits = traits_of(str(plugin.service_name))
        self._format: str = plugin.resolve_format("text")
        self._counts_utf16 = traits.counts_utf16 and message_bytes is None
        size: int = message_bytes or (_MAIL_BYTES if is_smtp else traits.size) or plugin.body_maxlen
        self.size = min(size, traits.cut_at or size)
        """The size of title and body together, in the service's unit."""
        # With `format=markdown`, some providers get the unescaped text as HTML, so it must have no active characters.
        self._is_mail = is_smtp or (traits.sends_mail_page and self._format != "markdown")
        self._has_html = self._is_mail and self.size >= _LEAST_HTML_BYTES and plugin.resolve_format("html") == "html"
        self._title_size: int = 4 * plugin.title_maxlen if is_smtp else max(plugin.title_maxlen, 0)
        # Mentions from the URL's `ping=` are appended to the text.
        self._added = traits.added + sum(len(str(each).encode()) + 2 for each in getattr(plugin, "ping", None) or ())

    def layout(self) -> Layout:
        """The limits for composing a message."""
        return Layout(
            self.size,
            self._title_size,
            self._is_mail,
            self.fits,
            self._title_length,
            self._has_html,
            lacks_text_part=self._traits.sends_mail_page,
        )

    def mail_parts(self, title: str, body: str, page: str = "") -> tuple[str, str, str]:
        """The subject, text and HTML of a mail over SMTP. With `format=html`, a mail without a page has HTML too."""
        arguments = self.arguments(title, body, page)
        if arguments["body_format"] == "html":
            return title, body, arguments["body"]
        return arguments["title"], arguments["body"], ""

    def arguments(self, title: str, body: str, page: str = "") -> dict[str, Any]:
        """The arguments of the plugin's `notify` for plain text that has no active markup.

        The text is given in the service's own format. Apprise's conversion would put backslashes into links for
        Markdown, and for HTML make every space non-breaking. A mail's HTML `page` takes the place of the text.
        """
        if page:
            return {"title": title, "body": page, "body_format": "html", "overflow": "upstream"}
        if title and not self._title_size:
            title, body = "", f"{title}\n\n{body}"
        if self._plugin.body_max_line_count:  # Apprise would drop the further lines
            body = " ".join(body.split())
        if self._format == "html":
            body = html.escape(body, quote=False).replace("\n", self._traits.html_line_break)
        elif self._format == "markdown":  # a list would change a minus sign or the number of a day
            body = _LIST_ITEM.sub("\u200b", body)
        body_format = None if self._traits.is_verbatim else self._format
        return {"title": title, "body": body, "body_format": body_format, "overflow": "upstream"}

    def fits(self, title: str, body: str, page: str = "") -> bool:
        """Whether the service gets all of a message, with its HTML `page`."""
        if page and not self._is_smtp:
            return self._title_length(title) + self._length(page) <= self.size
        if len(title) + len(body) + len(page) > self.size:  # preparing a long text takes time, and does not shrink it
            return False
        if page:
            parts = self._body_length(body) + self._body_length(page) + _MIME_BYTES
            return self._title_length(title) + parts <= self.size
        arguments = self.arguments(title, body or ".")  # an empty body is an error to Apprise
        if self._is_smtp:
            return self._title_length(title) + _TITLE_MARKUP + self._body_length(arguments["body"]) <= self.size
        usual_maxlen = self._plugin.body_maxlen
        for call in self._plugin._build_send_calls(**arguments):
            # During the preparation, Matrix lowers `body_maxlen` to the characters of this body that fit an event.
            if self._plugin.body_maxlen < min(usual_maxlen, len(arguments["body"].rstrip())):
                return False
            heading = self._title_length(call["title"]) + _TITLE_MARKUP if call["title"] else 0
            if heading + self._body_length(call["body"]) + self._added > self.size:
                return False
            if self._traits.json_size and len(json.dumps(call["title"] + call["body"])) > self._traits.json_size:
                return False
        return True

    def _body_length(self, body: str) -> int:
        """A mail is quoted-printable, which triples each byte beyond ASCII."""
        return len(quopri.encodestring(body.encode()).replace(b"\n", b"\r\n")) if self._is_smtp else self._length(body)

    def _title_length(self, title: str) -> int:
        """Some plugins escape a title only while they send, and then as they escape a body."""
        return max(self._length(title), self._length(self._plugin.dialect_convert(title, "text")))

    def _length(self, text: str) -> int:
        if self._traits.escapes_html:
            text = html.escape(text)
        return len(text.encode("utf-16-le")) // 2 if self._counts_utf16 else len(text.encode())
