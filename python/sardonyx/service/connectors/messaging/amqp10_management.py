"""`QueueQuery`: asks RabbitMQ 4 for the properties of a queue, over AMQP 1.0. It needs the extra `amqp10`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from urllib.parse import quote

import proton

__all__ = ["QueueQuery"]

_PROPERTIES = ("type", "durable", "auto_delete", "arguments")
_NULL_BODY = b"\x00\x53\x77\x40"
"""RabbitMQ demands this section, which Proton leaves out."""


class QueueQuery:
    """One request to the management node, on a session of its own, so that a refusal ends nothing else."""

    def __init__(self, session: Any, queue: str, on_end: Callable[[], None]) -> None:
        self.session, self._on_end = session, on_end
        self.is_missing = False
        self.properties: dict[str, Any] = {}
        """`type`, `durable`, `auto_delete` and `arguments`; empty if the broker has not told."""
        self._sender, self._receiver = session.sender("management"), session.receiver("management")
        for link in (self._sender, self._receiver):
            link.source.address = link.target.address = "/management"
            link.properties, link.snd_settle_mode = {proton.symbol("paired"): True}, proton.Link.SND_SETTLED
            link.open()
        self._receiver.flow(1)
        request = proton.Message(id="1", address=f"/queues/{quote(queue, safe='')}", subject="GET", reply_to="$me")
        self._request = bytes(request.encode()).removesuffix(_NULL_BODY) + _NULL_BODY

    def handle(self, event: Any) -> None:
        """Take an event of the session."""
        match event.type:
            case proton.Event.LINK_FLOW if self._request and self._sender.credit:
                delivery = self._sender.delivery("1")
                self._sender.stream(self._request)
                self._sender.advance()
                delivery.settle()
                self._request = b""
            case proton.Event.DELIVERY if event.delivery.readable and not event.delivery.partial:
                response: Any = proton.Message()
                response.recv(self._receiver)
                self.is_missing = response.subject == "404"
                if response.subject == "200":
                    self.properties = {name: response.body.get(name) for name in _PROPERTIES}
                self.session.close()
            case proton.Event.LINK_REMOTE_CLOSE | proton.Event.LINK_REMOTE_DETACH:
                self.session.close()
            case proton.Event.SESSION_REMOTE_CLOSE:
                self.session.close()
                self._on_end()
