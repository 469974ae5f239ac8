"""Random populations get the notifications of the last release, which is built from the git history, in its order."""

import os
import pickle
import subprocess
import sys
from datetime import timedelta

import pytest

from tests.releases import replaying
from tests.support.drivers import join_runs
from tests.support.generators import xquery_populations
from tests.support.generators.join_forms import scenario_with_forms
from tests.support.generators.join_rules import scenario_with_rules
from tests.support.generators.joins import scenario
from tests.support.generators.joins_over_time import scenario_over_time
from tests.support.generators.pick import RandomPick
from tests.support.release_build import LAST_RELEASE, built

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1200)]

SEEDS = range(200)


def copies(name):
    """Ids that begin alike, and that sort otherwise than they are registered."""
    return [f"one long prefix of all subscribers {number} {name}" for number in (9, 10)] + [name]


def join_script(made):
    calls = []
    for action in made.actions:
        if action.subscription is not None:
            fields = join_runs.subscribed(action.subscription, action.text) | {"language": "xscl"}
            # Copies of a publishing join would multiply the derived documents.
            names = [action.subscription.id] if "PUBLISH" in action.text else copies(action.subscription.id)
            calls.append(("register", [fields | {"subscription_id": name} for name in names]))
        elif action.kind == "unregister":
            calls.append(("unregister", copies(action.name)))
        elif action.kind == "advance":
            calls.append(("advance", join_runs.timestamp(action.time_us)))
        else:
            messages = action.messages
            documents = [(each.id, each.xml, each.stream, join_runs.timestamp(each.timestamp_us)) for each in messages]
            calls.append(("publish", documents))
    return {"threads": 1, "joins": {"lateness": timedelta(microseconds=made.lateness_us)}}, calls


def transformation_script(seed):
    pick = RandomPick(seed)
    conditions = xquery_populations.pool(pick)
    queries = [xquery_populations.Overlapping(pick, conditions).query() for _ in range(20)]
    subscriptions = [
        {"subscription_id": name, "query": query, "language": "xquery"}
        for number, query in enumerate(queries)
        for name in copies(str(number))
    ]
    documents = [(str(number), xquery_populations.document(pick)) for number in range(4)]
    return {"threads": 1}, [("register", subscriptions), ("publish", documents)]


SCRIPTS = {
    "pairs": lambda seed: join_script(scenario(seed)),
    "deadlines": lambda seed: join_script(scenario_over_time(seed)),
    "rules": lambda seed: join_script(scenario_with_rules(seed)),
    "forms": lambda seed: join_script(scenario_with_forms(seed)),
    "transformations": transformation_script,
}


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize("population", SCRIPTS)
def test_notifications_and_their_order_are_those_of_the_release(population):
    scripts = [SCRIPTS[population](seed) for seed in SEEDS]
    environment = os.environ | {"PYTHONPATH": str(built(LAST_RELEASE))}
    command = [sys.executable, "-P", replaying.__file__]
    released = subprocess.run(command, input=pickle.dumps(scripts), env=environment, stdout=subprocess.PIPE, check=True)
    count = 0
    for seed, script, outcomes in zip(SEEDS, scripts, pickle.loads(released.stdout), strict=True):
        assert replaying.play(*script) == outcomes, seed
        count += sum(len(outcome[0]) for outcome in outcomes if isinstance(outcome, tuple))
    assert count > 10 * len(SEEDS)


@pytest.mark.filterwarnings("ignore")
def test_totals_have_the_same_order_in_every_run():
    """These scenarios remove totals that have several keys, and later have totals that are due at one moment."""
    for seed in (10, 236):
        script = SCRIPTS["forms"](seed)
        first = replaying.play(*script)
        assert all(replaying.play(*script) == first for _ in range(20)), seed
