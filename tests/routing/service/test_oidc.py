"""The guide's settings for OIDC and for a token callback sign the service in to Kafka."""

import json
import re
import uuid

import pytest
import yaml

from tests.routing.service_acls import service_acls
from tests.service.conftest import client_of, make
from tests.support import manual
from tests.support.kafka_admin import Administrator, until
from tests.support.kafka_tokens import CALLBACK_NAME, providing


@pytest.fixture
def provider(cluster):
    with cluster[1].open(), providing(cluster[1].settings["bootstrap.servers"]) as provider:
        yield provider


@pytest.fixture
def streams(cluster, provider):
    """A stream whose topic has one record, and which the provider's user may read."""
    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    provider.user = admin.new_user()["sasl.username"]
    admin.grant(service_acls(provider.user, "a source", TOPIC=topic))
    admin.create(topic)
    admin.send(topic, [("a", json.dumps({"bytes": "<a/>"}))])
    return {"s": {"sources": [{"kafka": "main", "topic": topic, "extract": "/bytes"}]}}


def documented_cluster(heading, provider):
    page = manual.read("guides/brokers.md", "Read from Kafka")
    text = re.search(rf"## {heading}.*?```yaml\n(.*?)```", page, re.DOTALL)[1].replace("_SSL", "_PLAINTEXT")
    (settings,) = yaml.safe_load(text.replace("https://auth.example", provider.url))["kafka"].values()
    return settings | {"bootstrap.servers": provider.oidc["bootstrap.servers"]}


def first_payload(service):
    until(service.documents, "the document")
    return service.document(service.documents()[0].number).payload


def test_a_source_signs_in_with_a_token_for_its_client_credentials(tmp_path, provider, streams, monkeypatch):
    monkeypatch.setenv("CLIENT_ID", "me")
    monkeypatch.setenv("CLIENT_SECRET", "s3cret")
    service = make(tmp_path, streams=streams, kafka={"main": documented_cluster("Sign in with OIDC", provider)})
    with client_of(service):
        assert first_payload(service) == b"<a/>"
    assert set(provider.requests) == {("me:s3cret", "grant_type=client_credentials")}


def test_a_source_shows_why_its_callback_fails_and_recovers(tmp_path, provider, streams):
    documented = documented_cluster("Sign in with a token callback", provider)
    local = {"oauth_cb": CALLBACK_NAME, "sasl.oauthbearer.config": provider.name}
    assert local.keys() < documented.keys()
    provider.failure = LookupError("no credentials")
    with client_of(service := make(tmp_path, streams=streams, kafka={"main": documented | local})) as client:
        cause = f"{CALLBACK_NAME} raised LookupError: no credentials"
        until(lambda: cause in client.get("/v1/sources").text, "the source's error")
        provider.failure = None
        assert first_payload(service) == b"<a/>"
    assert len(provider.expiries) == 1
