"""Plays one seed: `python -m tests.support.simulator RUNNER SEED [SWITCH ...]`."""

import argparse
import sys

from tests.support.simulator import runners, scenario
from tests.support.simulator.checking import PropertyError, check


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("runner", choices=runners.NAMES)
    parser.add_argument("seed", type=int)
    parser.add_argument("switches", nargs="*", help=", ".join(scenario.SWITCHES))
    arguments = parser.parse_args()
    with runners.opened(arguments.runner) as runner:
        try:
            check(scenario.generate(arguments.seed, arguments.switches), runner)
        except PropertyError as error:
            sys.exit(str(error))
    print("all properties hold")


if __name__ == "__main__":
    main()
