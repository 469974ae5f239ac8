"""Plays one seed: `python -m tests.support.simulator RUNNER SEED [SWITCH ...]`."""

import argparse
import sys

from tests.support.simulator import scenario
from tests.support.simulator.checking import PropertyError, check
from tests.support.simulator.runners import catalog


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("runner", choices=[*catalog.IN_PROCESS, *catalog.ON_CLUSTER, *catalog.WITH_POSTGRESQL])
    parser.add_argument("seed", type=int)
    parser.add_argument("switches", nargs="*", help=", ".join(scenario.SWITCHES))
    parser.add_argument("--size", type=int, default=scenario.SIZE, help="about so many events")
    arguments = parser.parse_args()
    with catalog.opened(arguments.runner) as runner:
        try:
            check(scenario.generate(arguments.seed, arguments.switches, arguments.size), runner)
        except PropertyError as error:
            sys.exit(str(error))
    print("all properties hold")


if __name__ == "__main__":
    main()
