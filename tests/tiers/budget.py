"""Runs the command of a tier, and prints its CPU time beside its budget.

    python tests/tiers/budget.py TIER COMMAND...

The time includes servers and JVMs that outlive the process that started them. Exceeding a budget is reported, and is no
failure, since machines differ. The exit code is the command's. This script needs only the standard library.
"""

import ctypes
import os
import resource
import signal
import sys
import time

BUDGET_MINUTES = {"everyday": 16, "long": 45, "servers": 32, "spark": 25, "versions": 4, "alone": 2, "rust": 16}
"""CPU minutes on two busy cores of 2 GHz."""

_PR_SET_CHILD_SUBREAPER = 36
_LINGER_SECONDS = 3
"""How long to wait for processes that are still ending, such as the JVM of a finished Spark program."""


def run(command):
    """The exit code of a command. Orphans become children of this process, so that their CPU time is counted."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    child = os.posix_spawnp(command[0], command, os.environ, setsigdef=[signal.SIGPIPE])
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the command gets Ctrl-C too, and cleans up
    signal.signal(signal.SIGTERM, lambda number, _: os.kill(child, number))
    while (ended := os.wait())[0] != child:
        pass
    deadline = time.monotonic() + _LINGER_SECONDS
    try:
        while time.monotonic() < deadline:
            if os.waitpid(-1, os.WNOHANG)[0] == 0:
                time.sleep(0.05)
    except ChildProcessError:
        pass
    code = os.waitstatus_to_exitcode(ended[1])
    return code if code >= 0 else 128 - code


def summary(tier, cpu_seconds, wall_seconds):
    budget = BUDGET_MINUTES[tier]
    verdict = "OVER ITS BUDGET of" if cpu_seconds > budget * 60 else "its budget is"
    times = f"{wall_seconds / 60:.1f} minutes, and {cpu_seconds / 60:.1f} CPU minutes"
    return f"The tier {tier} took {times}; {verdict} {budget}."


if __name__ == "__main__":
    start, exit_code = time.monotonic(), run(sys.argv[2:])
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    print(summary(sys.argv[1], usage.ru_utime + usage.ru_stime, time.monotonic() - start))
    sys.exit(exit_code)
