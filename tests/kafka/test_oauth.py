"""Token callbacks, the settings of OAuth, and idle clients, without a Kafka."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients, idle_clients, oauth
from sardonyx.kafka.cluster import Cluster
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.data.links import Link
from sardonyx.spark.sites.kafka_options import java_options
from tests.service.conftest import client_of, make
from tests.support import kafka_tokens
from tests.support.kafka_admin import until
from tests.support.kafka_tokens import CALLBACK_NAME, OAUTH, providing

NOW = 1_800_000_000


@pytest.fixture
def provider():
    with providing() as provider:
        yield provider


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(oauth, "time", SimpleNamespace(time=(clock := Mock(return_value=NOW))))
    return clock


@pytest.fixture
def function(monkeypatch, clock):
    monkeypatch.setattr(kafka_tokens, "callback", function := Mock())
    return function


def test_a_token_is_renewed_at_half_its_lifetime_and_outlasts_a_failure(function, clock, caplog):
    function.side_effect = [("a", NOW + 100), ("b", NOW + 150), OSError("down"), OSError("down"), ("c", NOW + 300)]
    callback = oauth.TokenCallback(CALLBACK_NAME, "region")

    def token_at(seconds):
        clock.return_value = NOW + seconds
        return callback().value

    with ThreadPoolExecutor(8) as threads:
        assert set(threads.map(token_at, [0] * 8)) == {"a"}
    assert [token_at(seconds) for seconds in (49, 50, 100, 101)] == ["a", "b", "b", "b"]
    assert "raised OSError: down" in caplog.text
    with pytest.raises(oauth.TokenError, match="raised OSError: down"):
        token_at(150)
    assert token_at(151) == "c"
    function.assert_called_with("region")


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (("a", 1000 * (NOW + 9)), ("a", NOW + 9, "", {})),
        (("a", NOW + 0.5, "me"), ("a", NOW + 0.5, "me", {})),
        (("a", NOW + 9, "me", {"pool": "1"}), ("a", NOW + 9, "me", {"pool": "1"})),
    ],
)
def test_the_results_of_a_callback(function, result, expected):
    function.return_value = result
    assert oauth.TokenCallback(CALLBACK_NAME, None)() == expected


@pytest.mark.parametrize(
    ("result", "cause"),
    [
        ("s3cret", "must return"),
        ((NOW + 9, "s3cret"), "must return"),
        (("s3cret", 3600), "expiry 3600, which is no future time"),
        (("s3cret", float("nan")), "no future time"),
        (("", NOW + 9), "empty token"),
        (("s3cret", NOW + 9, "me", {"pool": 1}), "not all strings"),
        (ValueError("bad key=s3cret"), r"raised ValueError: bad \*\*\*"),
    ],
)
def test_a_client_names_the_fault_of_its_callback_but_no_secret(function, result, cause, monkeypatch, caplog):
    monkeypatch.setattr(oauth, "_CALLBACKS", {})
    function.side_effect = [result]
    with pytest.raises(clients.KafkaException, match=cause) as raised:
        clients.admin(OAUTH | {"oauth_cb": CALLBACK_NAME, "sasl.oauthbearer.config": "key=s3cret"})
    assert "s3cret" not in str(raised.value) + caplog.text


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"oauth_cb": "tests.no_such_module:token"}, "cannot import .* No module named"),
        ({"oauth_cb": "token()"}, "must be MODULE:FUNCTION"),
        ({"oauth_cb": kafka_tokens.__name__}, "is not a function"),
        ({"oauth_cb": CALLBACK_NAME, "security.protocol": "SSL"}, "needs `sasl.mechanism: OAUTHBEARER`"),
        ({"oauth_cb": CALLBACK_NAME, "sasl.oauthbearer.method": "oidc"}, "remove one of them"),
        ({"oauth_cb": CALLBACK_NAME, "sasl.misspelt": "1"}, "No such configuration property"),
        ({oauth.JAVA_HANDLER: "example.Handler"}, "the other clients need oauth_cb"),
        ({"sasl.oauthbearer.method": "oidc"}, "is mandatory"),
    ],
)
def test_wrong_settings_are_refused_with_their_place(settings, cause):
    with pytest.raises(SettingsError, match=f"kafka.main: .*{cause}"):
        Cluster("kafka.main", OAUTH | settings)


def test_only_the_clients_for_a_neighbour_start_without_a_token(provider, caplog):
    clusters = dict.fromkeys("ab", provider.callback)
    site = SiteSettings(site="a", links=[("a", "b")], clusters=clusters, topics="{site}.{topic}")
    provider.failure = LookupError("no credentials")
    with closing(Link(site, "b")):
        assert "raised LookupError: no credentials" in caplog.text
        with pytest.raises(clients.KafkaException, match="no credentials"):
            clients.admin(site.cluster("a"))
        provider.failure = None
        until(lambda: provider.expiries, "a token in the background")


def test_a_placeholder_is_used_only_while_the_first_token_is_missing(function, caplog):
    may_return = threading.Event()
    function.side_effect = lambda _: may_return.wait(60) and ("a", NOW + 100)
    shared = oauth.TokenCallback(CALLBACK_NAME, None)
    callback = shared.with_placeholder(0.01)
    assert callback(None).value == "unavailable"
    assert "has not returned" in caplog.text
    may_return.set()
    assert callback(None).value == shared.with_placeholder(60)(None).value == "a"
    function.assert_called_once()


def test_checking_the_settings_fetches_no_token(provider):
    for settings in [provider.oidc, provider.callback] * 5:
        assert Cluster("kafka.main", settings).config == settings
    assert provider.expiries == []


def test_no_request_can_name_a_callback(provider, tmp_path, monkeypatch):
    monkeypatch.setattr(oauth, "TokenCallback", loader := Mock())
    url = f"kafka://127.0.0.1/topic?oauth_cb={CALLBACK_NAME}"
    bodies = [{"kafka": provider.callback, "topic": "t"}, {"kind": "kafka", **provider.callback}]
    bodies += [{"url": url}, {"kind": "chat", "url": url}]
    with client_of(make(tmp_path)) as client:
        for method, path in [("POST", "/v1/sources"), ("PUT", "/v1/channels/c"), ("PUT", "/v1/endpoints/e")]:
            assert [client.request(method, path, json=body).status_code for body in bodies] == [422] * 4, path
    loader.assert_not_called()


def test_oidc_for_sparks_java_client(provider):
    more = {"sasl.oauthbearer.extensions": r"pool=a\,b, cluster=c", "https.ca.pem": "one\ntwo"}
    options = java_options(provider.oidc | more)
    assert options["kafka.sasl.oauthbearer.token.endpoint.url"] == provider.url
    assert options["kafka.sasl.jaas.config"].partition(" required ")[2] == (
        'clientId="me" clientSecret="s3cret" extension_pool="a,b" extension_cluster="c" '
        r'ssl.truststore.type="PEM" ssl.truststore.certificates="one\ntwo";'
    )


def test_other_tokens_need_a_class_for_sparks_java_client(provider):
    grants = [{"sasl.oauthbearer.grant.type": "other"}, {"sasl.oauthbearer.assertion.file": "assertion"}]
    for settings in [provider.callback, *(provider.oidc | grant for grant in grants)]:
        with pytest.raises(SettingsError, match=f"unless {oauth.JAVA_HANDLER} names a class"):
            java_options(settings)
        complete = settings | {oauth.JAVA_HANDLER: "example.Handler"}
        assert java_options(complete)[f"kafka.{oauth.JAVA_HANDLER}"] == "example.Handler"
        assert oauth.for_librdkafka(complete).keys() == settings.keys()


def test_an_idle_client_has_one_user_and_the_same_settings(monkeypatch):
    idle = idle_clients.IdleClients((closed := []).append)
    idle.keep({"user": "a"}, "client")
    idle.close_unused(3600)
    with monkeypatch.context() as forked:
        forked.setattr(idle_clients, "os", SimpleNamespace(getpid=lambda: -1))
        idle.close_unused(0)
        assert idle.take({"user": "a"}) is None
    assert ([idle.take({"user": user}) for user in "baa"], closed) == ([None, "client", None], [])


def test_an_unused_client_is_closed(monkeypatch):
    monkeypatch.setattr(idle_clients, "_IDLE_SECONDS", 0.01)
    monkeypatch.setattr(idle_clients, "_SWEEP_SECONDS", 0.01)
    idle = idle_clients.IdleClients((closed := []).append)
    idle.keep({}, "client")
    until(lambda: closed == ["client"], "the sweep")
    assert idle.take({}) is None
