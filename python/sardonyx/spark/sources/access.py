"""Whether Python workers can open a location just as the session's Hadoop configuration would."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from pyarrow import fs
from pyspark.sql import SparkSession

from sardonyx.spark.jvm.hadoop import given_settings
from sardonyx.spark.sources.storage import ArrowStorage, LocalStorage, Storage
from sardonyx.system.locations import is_remote, uri_scheme

__all__ = ["direct_storage", "s3_arguments"]

_TRANSLATED = frozenset(
    {
        *("access.key", "secret.key", "session.token", "aws.credentials.provider"),
        *("endpoint", "endpoint.region", "path.style.access", "connection.ssl.enabled"),
    }
)
_TUNING = (
    *("attempts.", "block.size", "buffer.dir", "committer.", "connection.", "downgrade.", "experimental.input."),
    *("fast.upload", "impl.disable.cache", "multipart.", "readahead.", "retry.", "threads.", "vectored."),
)
"""Prefixes of settings that change neither the server, nor the identity, nor the bytes of an object."""
_RETRIES = {"attempts.maximum": 5, "retry.limit": 7, "retry.throttle.limit": 20}
"""Hadoop's defaults. PyArrow has one limit for all kinds of failure, which becomes the largest of these."""
_SECONDS = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86_400}
_PACKAGE = "org.apache.hadoop.fs.s3a."
_SIMPLE, _TEMPORARY = f"{_PACKAGE}SimpleAWSCredentialsProvider", f"{_PACKAGE}TemporaryAWSCredentialsProvider"
_LOG = logging.getLogger("sardonyx")


def direct_storage(spark: SparkSession, uri: str, options: Mapping[str, str]) -> Storage | None:
    """The storage of a qualified URI, or None if only Hadoop can open it. Remote URIs need classic Spark."""
    if not is_remote(uri):
        return LocalStorage()
    if uri_scheme(uri) != "s3a" or given_settings(spark, options, "hadoop.security.credential.provider.path"):
        return None
    if (arguments := s3_arguments(given_settings(spark, options, "fs.s3a."), urlsplit(uri).netloc)) is None:
        return None
    try:
        # With few attempts: the JVM may have a certificate or a proxy that Python lacks.
        ArrowStorage(_s3(arguments | {"attempts": 3})).entry(uri.rstrip("/"))
    except (ImportError, OSError) as error:
        _LOG.warning("%s is opened through Hadoop, which is slower, because PyArrow cannot open it: %s", uri, error)
        return None
    return ArrowStorage(_s3(arguments))


def _s3(arguments: dict[str, Any]) -> fs.FileSystem:
    class Retrying(fs.S3FileSystem):  # type: ignore[misc]  # some builds of PyArrow lack the base class
        def __reduce__(self) -> tuple[Any, ...]:  # PyArrow does not pickle the strategy
            return _s3, (arguments,)

    others = {name: value for name, value in arguments.items() if name != "attempts"}
    return Retrying(**others, retry_strategy=fs.AwsStandardS3RetryStrategy(arguments["attempts"]))


def s3_arguments(settings: Mapping[str, str], bucket: str) -> dict[str, Any] | None:
    """The arguments of `S3FileSystem` and its `attempts` for the settings below `fs.s3a.`; None if it lacks some.

    Keys and a region or endpoint must be explicit, because PyArrow and Hadoop search different places for defaults.
    """
    prefix = f"bucket.{bucket}."
    given = {name: value.strip() for name, value in settings.items() if not name.startswith("bucket.")}
    given |= {name.removeprefix(prefix): value.strip() for name, value in settings.items() if name.startswith(prefix)}
    if any(name not in _TRANSLATED and not name.startswith(_TUNING) for name in given):
        return None
    provider = given.get("aws.credentials.provider", "").partition(",")[0].strip()
    endpoint, region = given.get("endpoint"), given.get("endpoint.region")
    has_keys = given.get("access.key") and given.get("secret.key")
    token = None if provider == _SIMPLE else given.get("session.token")
    if not (has_keys and (endpoint or region) and (provider in ("", _SIMPLE) or (provider == _TEMPORARY and token))):
        return None
    scheme, _, host = (endpoint or "").rstrip("/").rpartition("://")
    return {
        "access_key": given["access.key"],
        "secret_key": given["secret.key"],
        "session_token": token or None,
        "region": region or "us-east-1",
        "endpoint_override": host or None,
        "scheme": scheme or ("http" if given.get("connection.ssl.enabled", "").lower() == "false" else "https"),
        "force_virtual_addressing": given.get("path.style.access", "").lower() != "true",
        "request_timeout": _seconds(given.get("connection.timeout") or "200s"),
        "connect_timeout": _seconds(given.get("connection.establish.timeout") or "30s"),
        "attempts": 1 + max(int(given.get(name) or default) for name, default in _RETRIES.items()),
    }


def _seconds(duration: str) -> float:
    """A timeout of Hadoop, such as `200s` or `200000`. Zero means no limit, for which PyArrow gets a day."""
    number = duration.lower().rstrip("nusmhd")
    return int(number) * _SECONDS[duration.lower().removeprefix(number) or "ms"] or _SECONDS["d"]
