"""Settings of librdkafka in the words of Kafka's Java client, which Spark uses."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.kafka.clients import LOG
from sardonyx.kafka.oauth import CALLBACK, JAVA_HANDLER, JAVA_LOGIN

__all__ = ["java_options"]

_SAME = ("bootstrap.servers", "security.protocol", "client.id", "ssl.key.password")
_MECHANISMS = {
    "PLAIN": "org.apache.kafka.common.security.plain.PlainLoginModule",
    "SCRAM-SHA-256": "org.apache.kafka.common.security.scram.ScramLoginModule",
    "SCRAM-SHA-512": "org.apache.kafka.common.security.scram.ScramLoginModule",
}
_OAUTH_MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
_OIDC_HANDLER = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
_OAUTH = "sasl.oauthbearer."


def java_options(cluster: Mapping[str, Any]) -> dict[str, str]:
    """Options for Spark's Kafka source that lead to the same cluster with the same rights.

    Raises `SettingsError` for a setting of TLS or SASL that has no counterpart here.

    >>> java_options({"bootstrap.servers": "kafka:9093", "security.protocol": "SSL", "ssl.ca.location": "ca.pem"})
    {'kafka.bootstrap.servers': 'kafka:9093', 'kafka.security.protocol': 'SSL', 'kafka.ssl.truststore.type': 'PEM',
     'kafka.ssl.truststore.location': 'ca.pem'}
    """
    given = {name: str(value) for name, value in cluster.items()}
    found = {name: given.pop(name) for name in _SAME if name in given}
    if (place := given.pop("ssl.ca.location", None)) is not None:
        found |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": place}
    if (place := given.pop("ssl.certificate.location", None)) is not None:
        found |= {"ssl.keystore.type": "PEM", "ssl.keystore.certificate.chain": Path(place).read_text(encoding="ascii")}
    if (place := given.pop("ssl.key.location", None)) is not None:
        found["ssl.keystore.key"] = key = Path(place).read_text(encoding="ascii")
        if re.search("BEGIN (RSA|EC|DSA) PRIVATE KEY", key):
            raise SettingsError(f"Spark needs the key {place} in PKCS#8: convert it with `openssl pkcs8 -topk8`")
    if (ciphers := given.pop("ssl.cipher.suites", None)) is not None:
        suites = re.split("[:, ]+", ciphers.strip())
        if not all(suite.startswith("TLS_") for suite in suites):
            raise SettingsError("Spark needs IANA names (TLS_...) in ssl.cipher.suites, not an OpenSSL cipher string")
        found["ssl.cipher.suites"] = ",".join(suites)
    if given.get("enable.ssl.certificate.verification", "").lower() == "false":
        LOG.warning("Spark always verifies Kafka's certificate: name its authority in ssl.ca.location")
    if (algorithm := given.pop("ssl.endpoint.identification.algorithm", None)) is not None:
        found["ssl.endpoint.identification.algorithm"] = "" if algorithm == "none" else algorithm
    mechanism = given.pop("sasl.mechanisms", given.pop("sasl.mechanism", None))
    if mechanism in _MECHANISMS:
        names = {name: _quoted(given.pop(f"sasl.{name}", "")) for name in ("username", "password")}
        login = f"username={names['username']} password={names['password']}"
        found |= {"sasl.mechanism": mechanism, "sasl.jaas.config": f"{_MECHANISMS[mechanism]} required {login};"}
    elif mechanism == "OAUTHBEARER":
        found |= {"sasl.mechanism": mechanism, **_oauth_options(given)}
    left = [name for name in given if name.startswith(("ssl.", "sasl."))]
    if left or (mechanism is not None and "sasl.mechanism" not in found):
        raise SettingsError(
            f"{left[0] if left else f'sasl.mechanism {mechanism}'} is not supported where a site runs on Spark; "
            "`sardonyx route run` without --spark supports it"
        )
    return {f"kafka.{name}": value for name, value in found.items()}


def _oauth_options(given: dict[str, str]) -> dict[str, str]:
    """Java's settings for OAUTHBEARER. The settings that they replace are removed from `given`."""
    oauth = {name.removeprefix(_OAUTH): given.pop(name) for name in list(given) if name.startswith(_OAUTH)}
    found = {_OAUTH + name: oauth.pop(name) for name in ("token.endpoint.url", "sub.claim.name") if name in oauth}
    if JAVA_HANDLER in given:
        login = given.pop(JAVA_LOGIN, f"{_OAUTH_MODULE} required;")
        return found | {JAVA_HANDLER: given.pop(JAVA_HANDLER), JAVA_LOGIN: login}
    if CALLBACK in given:
        raise _needs_handler(CALLBACK)
    if oauth.pop("method", "").lower() != "oidc":
        raise _needs_handler(f"OAUTHBEARER without `{_OAUTH}method: oidc`")
    if oauth.pop("grant.type", "client_credentials") != "client_credentials":
        raise _needs_handler(f"this {_OAUTH}grant.type")
    options = {
        "clientId": oauth.pop("client.id", oauth.pop("client.credentials.client.id", "")),
        "clientSecret": oauth.pop("client.secret", oauth.pop("client.credentials.client.secret", "")),
        "scope": oauth.pop("scope", ""),
    }
    for extension in re.split(r"(?<!\\),", oauth.pop("extensions", "")):
        name, _, value = extension.strip().partition("=")
        options[f"extension_{name}"] = value.replace("\\,", ",")
    if oauth:
        raise _needs_handler(_OAUTH + min(oauth))
    # Java takes the TLS settings for the token endpoint from the options of the login module.
    if (location := given.get("https.ca.location", "probe")) != "probe":
        options |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": location}
    elif "https.ca.pem" in given:
        options |= {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": given["https.ca.pem"]}
    login = " ".join(f"{name}={_quoted(value)}" for name, value in options.items() if value)
    return found | {JAVA_HANDLER: _OIDC_HANDLER, JAVA_LOGIN: f"{_OAUTH_MODULE} required {login};"}


def _needs_handler(setting: str) -> SettingsError:
    return SettingsError(
        f"{setting} is not supported where a site runs on Spark, unless {JAVA_HANDLER} names a class that gets the "
        "tokens for Spark's Java client"
    )


def _quoted(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n").replace("\r", "\\r")
    return f'"{escaped}"'
