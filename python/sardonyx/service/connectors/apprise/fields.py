"""A channel in plain fields, as the API and the console take it, and the Apprise URL that these fields stand for.

No error here quotes a value, since a secret may have been typed into the wrong field.
"""

from __future__ import annotations

import re
from contextlib import suppress
from ipaddress import ip_address
from typing import Annotated, Any, ClassVar, Literal
from urllib.parse import quote, unquote, urlencode

from pydantic import BaseModel, ConfigDict, Field, TypeAdapter, ValidationError

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.apprise.channel import is_mail_address
from sardonyx.service.connectors.apprise.settings import AppriseSettings
from sardonyx.service.contracts.transports import ALL_TENANTS, Outcome

__all__ = ["ChannelFields", "ChatFields", "MailFields", "OAuthFields", "PushFields", "fields_of"]

_PORTS = {"starttls": 587, "tls": 465, "none": 25}
_MODES = {"starttls": "starttls", "tls": "ssl", "none": "insecure"}
_HOST = re.compile(r"[a-z0-9_-]+(\.[a-z0-9_-]+)*\.?", re.IGNORECASE)
_SERVER = re.compile(r"http(s?)://([a-z0-9.-]+(?::[0-9]{1,5})?)/?", re.IGNORECASE)
_FILE_OPTION = re.compile(r"[?&;]\W*(template|keyfile|subfile|pgpkey|pgppub|pgpprv)\s*=", re.IGNORECASE)
_WRITE_ONLY: dict[str, Any] = {"writeOnly": True}
_MAIL_ADVICE = {
    r"^(535|534) |authentication (credentials|failed)": "Check user and password.",
    r"^530 .*STARTTLS": "Choose STARTTLS as the encryption.",
    r"^530 |relay": "The server wants a user and password, or does not send mail for this sender.",
    r"AUTH extension": "The server offers no login: choose an encryption, or leave user and password empty.",
    r"certificate": "The server needs a certificate for this name that this machine trusts.",
    r"STARTTLS extension|^454 |^TLS: |did not respond|no response|unexpectedly closed": (
        "Check that port and encryption fit: usually 587 with STARTTLS, or 465 with TLS."
    ),
    r"refused$|unreachable|no route|name or service|nodename|name resolution|no address": "Check server and port.",
}
"""By a pattern of a failure's status and text, what to do; the first that matches counts."""
_OAUTH_ADVICE = {
    r"^no access token": "Check token URL, client id, client secret and scope.",
    r"^(535|534) ": "Check the scope, and that the provider lets this client send mail as this user.",
    r"XOAUTH2": "Check server and encryption, or log in with a password.",
}


class _Fields(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True, hide_input_in_errors=True)

    secret_field: ClassVar[str]
    """The field that is stored apart, and never shown."""

    tenants: list[Annotated[str, Field(max_length=100)]] | None = Field(
        default=[], max_length=10_000, description="The tenants that may use it. `null`: all, if it has recipients."
    )

    def secret(self, former: object, former_secret: str) -> str:
        """The secret that is given, or else the former one. Raises `SettingsError` if that would go elsewhere."""
        given: str | None = getattr(self, self.secret_field)
        if given is not None or not former_secret or type(former) is not type(self):
            return given or ""
        if not self._goes_as_before(former):
            raise SettingsError(f"type the {self.secret_field} again: the stored one is only for the former server")
        return former_secret

    def settings(self, secret: str) -> AppriseSettings:
        """The settings of the channel. Raises `SettingsError`."""
        tenants = (ALL_TENANTS,) if self.tenants is None else tuple(self.tenants)
        return AppriseSettings(tenants=tenants, **self._settings(secret))

    def explain(self, failure: Outcome) -> str:
        """A failure, with what the operator can do about it."""
        return str(failure)

    def _goes_as_before(self, former: Any) -> bool:  # noqa: ARG002
        return True

    def _settings(self, secret: str) -> dict[str, Any]:
        raise NotImplementedError


class OAuthFields(BaseModel):
    """The OAuth client with which a channel logs in to its mail server."""

    model_config = _Fields.model_config

    token_url: str = Field(
        max_length=2000, description="The token endpoint. An internal address needs the setting `allowed_networks`."
    )
    client_id: str = Field(max_length=1000, description="The id of the application at the provider.")
    client_secret: str | None = Field(
        default=None,
        max_length=1000,
        description="`null`: the stored one, as for `password`, if the other fields of `oauth` are the same too.",
        repr=False,
        exclude=True,
        json_schema_extra=_WRITE_ONLY,
    )
    scope: str = Field(default="", max_length=1000, description="The scopes to ask for, with spaces between them.")


class MailFields(_Fields):
    """A mail server. Each endpoint gives a mail address."""

    secret_field = "password"  # noqa: S105

    kind: Literal["mail"] = Field(description="The kind of channel.")
    host: str = Field(max_length=253, description="The name or IP address of the SMTP server.")
    port: int | None = Field(default=None, ge=1, le=65535, description="`null`: 587, 465 or 25, by `encryption`.")
    encryption: Literal["starttls", "tls", "none"] = Field(
        default="starttls", description="With `starttls` and `tls`, the server's certificate is verified."
    )
    user: str = Field(default="", max_length=320, description="Empty if the server needs no login.")
    password: str | None = Field(
        default=None,
        max_length=1000,
        description="`null`: the stored one, if `host` is the same; without encryption, nor may the port or the "
        "encryption have changed.",
        repr=False,
        exclude=True,
        json_schema_extra=_WRITE_ONLY,
    )
    sender_address: str = Field(max_length=254, description="The address that mail comes from, and bounces go to.")
    sender_name: str = Field(default="", max_length=60, description="The name beside that address. Empty: Sardonyx.")
    oauth: OAuthFields | None = Field(
        default=None, description="Log in with XOAUTH2 and without a password, as `user` or else as the sender."
    )

    def secret(self, former: object, former_secret: str) -> str:
        """The password, or with OAuth the client secret. A stored secret is dropped if the kind of login changes."""
        former_oauth = former.oauth if isinstance(former, MailFields) else None
        if self.oauth is None:
            return super().secret(former, former_secret if self.user and former_oauth is None else "")
        if self.oauth.client_secret is not None or former_oauth is None:
            return self.oauth.client_secret or ""
        # The token server gets the secret, and the mail server gets the tokens.
        if self.oauth.model_dump() != former_oauth.model_dump() or not self._goes_as_before(former):
            raise SettingsError(
                "type the client secret again: the stored one is only for the former servers, client id and scope"
            )
        return former_secret

    def explain(self, failure: Outcome) -> str:
        """With the server's address."""
        said = f"{failure.status or ''} {failure.text}".strip()
        causes = [*(_OAUTH_ADVICE.items() if self.oauth else ()), *_MAIL_ADVICE.items()]
        advice = next((text for cause, text in causes if re.search(cause, said, re.IGNORECASE)), "")
        return f"{self.host}, port {self._port}: {str(failure).rstrip('.')}. {advice}".rstrip()

    @property
    def _port(self) -> int:
        return self.port or _PORTS[self.encryption]

    def _goes_as_before(self, former: Any) -> bool:
        # Without a certificate, nothing says that the same server listens on another port.
        is_alike = self.encryption != "none" or (self._port, "none") == (former._port, former.encryption)
        return is_alike and bool(self.host.lower() == former.host.lower())

    def _settings(self, secret: str) -> dict[str, Any]:
        if not (_HOST.fullmatch(self.host) or _is_ip_address(self.host)):
            raise SettingsError("the server must be a name or IP address alone, such as smtp.example.org")
        if not is_mail_address(self.sender_address) or "'" in self.sender_address:  # Apprise misreads an apostrophe
            raise SettingsError("the sender's address must be one plain mail address, such as alerts@example.org")
        oauth, password = (None, secret) if self.oauth is None else (dict(self.oauth, client_secret=secret), "")
        if oauth is None and bool(self.user) != bool(password):
            raise SettingsError("give both user and password, or neither")
        if oauth is not None and self.password:
            raise SettingsError("give a password or an OAuth client, not both")
        if oauth is not None and any("${" in value for value in oauth.values()):
            raise SettingsError("only a channel in the settings file can use environment variables")
        if "\0" in self.user + password:  # it separates them in a login
            raise SettingsError("user and password cannot contain the character U+0000")
        login = f"{quote(self.user, safe='')}:{quote(password, safe='')}@" if self.user else ""
        # With `smtp`, Apprise takes any name, and does not replace user or server with those of a known provider.
        options = {"smtp": self.host, "mode": _MODES[self.encryption], "from": self.sender_address}
        url = f"mailto://{login}host:{self._port}?{urlencode(options)}"
        return {"url": url, "sender_name": self.sender_name or None, "oauth": oauth}


class PushFields(_Fields):
    """An ntfy server. Each endpoint gives a topic."""

    secret_field = "token"  # noqa: S105

    kind: Literal["push"] = Field(description="The kind of channel.")
    server: str = Field(max_length=300, description="Its address, such as `https://ntfy.example.org`.")
    token: str | None = Field(
        default=None,
        max_length=1000,
        description="An access token; empty for none. `null`: the stored one, if `server` is the same.",
        repr=False,
        exclude=True,
        json_schema_extra=_WRITE_ONLY,
    )

    def _goes_as_before(self, former: Any) -> bool:
        return bool(self.server.lower().rstrip("/") == former.server.lower().rstrip("/"))

    def _settings(self, secret: str) -> dict[str, Any]:
        if not (found := _SERVER.fullmatch(self.server)):
            raise SettingsError("the server must be an address without a topic, such as https://ntfy.example.org")
        if not re.fullmatch(r"[\w.~+/=-]*", secret, re.ASCII):
            raise SettingsError("the token has a character that no access token has")
        # In the place of a password, which is redacted whatever its length.
        login, auth = (f"user:{quote(secret, safe='')}@", "&auth=token") if secret else ("", "")
        return {"url": f"ntfy{found[1].lower()}://{login}{found[2]}/{{recipient}}?mode=private{auth}"}


class ChatFields(_Fields):
    """A chat, or any other service that Apprise knows."""

    secret_field = "url"  # noqa: S105

    kind: Literal["chat"] = Field(description="The kind of channel.")
    url: str | None = Field(
        default=None,
        max_length=4000,
        description="The webhook URL that the chat gives, or an Apprise URL, which may have `{recipient}`. "
        "`null`: the stored one.",
        repr=False,
        exclude=True,
        json_schema_extra=_WRITE_ONLY,
    )

    def _settings(self, secret: str) -> dict[str, Any]:
        if not re.match(r"\w+://", secret):
            raise SettingsError("give the chat's webhook URL, such as https://hooks.slack.com/services/…")
        if secret.lower().startswith("mailto"):
            raise SettingsError("add a mail server as a channel of the kind mail")
        # An API key must not open the environment or the files of the service's machine.
        if "${" in secret:
            raise SettingsError("only a channel in the settings file can use environment variables")
        if found := _FILE_OPTION.search(unquote(secret)):
            raise SettingsError(f"only a channel in the settings file can use {found[1]}=, which may read a file")
        return {"url": secret}


ChannelFields = Annotated[MailFields | PushFields | ChatFields, Field(discriminator="kind")]


def fields_of(values: dict[str, Any]) -> ChannelFields:
    """The fields of the `kind` that the values name. Raises `SettingsError`.

    >>> fields_of({"kind": "push", "server": "https://ntfy.example.org", "token": "tk_1"}).model_dump()
    {'tenants': [], 'kind': 'push', 'server': 'https://ntfy.example.org'}
    """
    try:
        return TypeAdapter[ChannelFields](ChannelFields).validate_python(values)
    except ValidationError as error:
        fault = error.errors()[0]
        place = ".".join(part for part in fault["loc"][1:] if isinstance(part, str)) or "kind"
        raise SettingsError(f"{place}: {fault['msg']}") from None


def _is_ip_address(text: str) -> bool:
    with suppress(ValueError):
        return ip_address(text) is not None
    return False
