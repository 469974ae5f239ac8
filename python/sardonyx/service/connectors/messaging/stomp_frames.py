"""Reads and writes the frames of STOMP 1.2."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

__all__ = ["Frame", "FrameReader", "encode_frame"]

_LINE_ENDS = re.compile(rb"[\r\n]*")
_END_OF_HEADERS = re.compile(rb"\r?\n\r?\n")
_TRANSPORT_TIME = re.compile(rb"^timestamp:\d+\r?\n", re.MULTILINE)
"""The time of the broker or of a client library. Artemis puts it before the publisher's header, which it would hide."""
_HEADER_BYTES = 16 * 2**20
_ESCAPES = {"\\": r"\\", "\r": r"\r", "\n": r"\n", ":": r"\c"}
_ESCAPE_TABLE = str.maketrans(_ESCAPES)
_UNESCAPES = {escape: character for character, escape in _ESCAPES.items()}
_ESCAPE_SEQUENCE = re.compile(r"\\[\\rnc]")


@dataclass(slots=True)
class Frame:
    """A frame from the broker."""

    cmd: str
    headers: dict[str, str]
    body: bytes = b""


def encode_frame(command: str, headers: Mapping[str, object], body: bytes = b"") -> bytes:
    """The bytes of a frame. Headers whose value is None are left out."""
    escapes = {} if command == "CONNECT" else _ESCAPE_TABLE  # the protocol exempts this frame
    if body:
        headers = {**headers, "content-length": len(body)}
    lines = "".join(
        f"{name.translate(escapes)}:{str(value).translate(escapes)}\n"
        for name, value in headers.items()
        if value is not None
    )
    return b"".join((f"{command}\n{lines}\n".encode(errors="replace"), body, b"\0"))


class FrameReader:
    """Finds the frames in a stream of bytes."""

    def __init__(self) -> None:
        self._unread = bytearray()
        self._frame: Frame | None = None
        """The frame whose body is still arriving."""
        self._searched = 0

    def frames(self, data: bytes) -> Iterator[Frame]:
        """The frames that some more bytes complete. Raises `ValueError` for what is not STOMP."""
        self._unread += data
        while frame := self._frame or self._read_headers():
            if (length := frame.headers.get("content-length", "").strip()).isdecimal():
                end = int(length) if len(self._unread) > int(length) else -1
            else:
                end, self._searched = self._unread.find(0, self._searched), len(self._unread)
            if end < 0:
                return
            if self._unread[end] != 0:
                raise ValueError("a frame is longer than its content-length")
            self._frame, self._searched = None, 0
            frame.body = bytes(self._unread[:end])
            del self._unread[: end + 1]
            yield frame

    def _read_headers(self) -> Frame | None:
        if heartbeats := _LINE_ENDS.match(self._unread):
            del self._unread[: heartbeats.end()]
        if (found := _END_OF_HEADERS.search(self._unread)) is None:
            if len(self._unread) > _HEADER_BYTES:
                raise ValueError("the headers of a frame do not end")
            return None
        self._frame = _parse_head(_TRANSPORT_TIME.sub(b"", bytes(self._unread[: found.end()])))
        del self._unread[: found.end()]
        return self._frame


def _parse_head(head: bytes) -> Frame:
    """A frame without its body. If a header is repeated, its first value counts."""
    command, *lines = head.decode(errors="replace").replace("\r\n", "\n").split("\n")
    headers: dict[str, str] = {}
    for line in lines:
        name, colon, value = line.partition(":")
        if name and colon:
            headers.setdefault(_unescape(name), _unescape(value))
    return Frame(command, headers)


def _unescape(text: str) -> str:
    """An unknown escape sequence is kept, so that one bad header does not block a queue."""
    return _ESCAPE_SEQUENCE.sub(lambda found: _UNESCAPES[found[0]], text)
