"""One broker of each kind for all tests, and a service that follows its sources."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from sardonyx.service import create_app
from sardonyx.service.connectors.messaging import inbox
from sardonyx.service.delivery import worker
from sardonyx.service.sources import runner
from sardonyx.system.backoff import Backoff
from tests.service.conftest import make, soon
from tests.support.queues import SCHEMES, Queue
from tests.support.servers.message_brokers import Artemis, Classic, Mosquitto, RabbitMQ

SHORT_JVM = ["-XX:TieredStopAtLevel=1"]


def _matrix(*quick):
    """All brokers and protocols. Only RabbitMQ with the `quick` protocols runs outside `make soak`."""
    pairs = [*(("rabbitmq", each) for each in SCHEMES), *(("artemis", each) for each in ("mqtt", "amqp10", "stomp"))]
    pairs.append(("mosquitto", "mqtt"))
    return [
        pytest.param(
            pair, id="-".join(pair), marks=() if pair[0] == "rabbitmq" and pair[1] in quick else pytest.mark.soak
        )
        for pair in pairs
    ]


def quick_with(protocol):
    """For a test of what the protocols share: the others run only in `make soak`."""
    return pytest.mark.parametrize("queue", _matrix(protocol), indirect=True)


@pytest.fixture(scope="session")
def rabbitmq(tmp_path_factory):
    with RabbitMQ(tmp_path_factory.mktemp("rabbitmq")) as broker:
        yield broker


@pytest.fixture(scope="session")
def artemis(tmp_path_factory):
    with Artemis(tmp_path_factory.mktemp("artemis"), java_options=SHORT_JVM) as broker:
        yield broker


@pytest.fixture(scope="session")
def classic(tmp_path_factory):
    with Classic(tmp_path_factory.mktemp("classic"), SHORT_JVM) as broker:
        yield broker


@pytest.fixture(scope="session")
def mosquitto(tmp_path_factory):
    with Mosquitto(tmp_path_factory.mktemp("mosquitto")) as broker:
        yield broker


@pytest.fixture(params=_matrix(*SCHEMES))
def queue(request, rabbitmq):
    """A queue that does not exist yet, by broker and protocol. Naming `rabbitmq` keeps the tests on one worker."""
    broker, protocol = request.param
    return Queue(request.getfixturevalue(broker), protocol)


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    monkeypatch.setattr(runner, "_RECONNECTING", Backoff(0.1))
    monkeypatch.setattr(runner, "_RECOVERY_SECONDS", 0)
    monkeypatch.setattr(worker, "_BACKOFF", Backoff(0.05))
    monkeypatch.setattr(inbox, "_IDLE_SECONDS", 0.05)
    monkeypatch.setattr(inbox, "_PROBE_SECONDS", 0.1)


@asynccontextmanager
async def following(folder, *sources, connects=True, **settings):
    """A running service whose stream `s` has the sources; by default once they are connected."""
    service = make(folder, **{"streams": {"s": {"sources": sources}}} | settings)
    app = create_app(service)
    async with app.router.lifespan_context(app):
        if connects:
            await connected(service)
        yield service


async def connected(service):
    try:
        await soon(lambda: not any(each.health.is_disconnected for each in service.stages.supervisor.runners))
    except TimeoutError:
        pytest.fail(str([each.error for each in service.sources()]))


async def caught_up(service):
    await soon(lambda: all(each.read_up_to for each in service.stages.supervisor.progress()))


def warnings(service):
    """What the API and the console show for all sources."""
    return "\n".join(warning for each in service.sources() for warning in each.warnings)


def has_lost(service):
    """Whether absences would name a loss."""
    return any(each.loss for each in service.stages.supervisor.progress())


async def failure(service):
    """The error that the console shows for the only source, once there is one."""
    await soon(lambda: any(each.error for each in service.sources()))
    return service.sources()[0].error


def documents(service):
    """The stream's documents, oldest first."""
    return service.documents(stream="s", limit=100_000)[::-1]


def payloads(service):
    return [service.document(each.number).payload for each in documents(service)]


async def put(queue, *bodies, headers=None):
    await asyncio.to_thread(queue.put, bodies, headers)


async def drained(service, queue):
    """The payloads, once a further message has come through and so nothing is left before it."""
    last = f"<last>{len(documents(service))}</last>".encode()
    await put(queue, last)
    await soon(lambda: any(service.document(each.number).payload == last for each in service.documents(limit=1)))
    return [each for each in payloads(service) if not each.startswith(b"<last>")]
