"""The command of each tier, and the order in which the tiers run.

    python tests/tiers/schedule.py [--dry-run] NAME

NAME is a tier, or `others` for all tiers that `make test` leaves out. The targets `make test-NAME` install what the
tiers need, and then call this script, which itself needs only the standard library. `selection.py` selects the tests of
a tier, and `scheduling.py` distributes them among its workers.
"""

import asyncio
import os
import shlex
import sys
from pathlib import Path


class InOrder(tuple):
    """Steps that run one after another, also after one has failed."""


class Together(tuple):
    """Steps that run at the same time."""


# The tests on servers often wait, and the Rust compiler uses that time. Spark's tests wait for triggers, and the long
# tier uses that time.
OTHERS = InOrder([Together([InOrder(["servers", Together(["spark", "long"])]), "rust"]), "versions", "alone"])

_UNVERIFIED = "-XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote"
"""The tiers do not verify the bytecode of Spark and Kafka at every start. The demo and the soak do."""

_DIRECT_SPAWN = "-Djdk.lang.Process.launchMechanism=vfork"
"""Hadoop starts `chmod` or `readlink` for every file, and the JVM would start a helper program before each."""

_HUGE_PAGES = Path("/sys/kernel/mm/transparent_hugepage/enabled")


def command(tier, *, has_neighbour=False):
    """The arguments that run a tier. With `has_neighbour`, another tier of Python tests runs beside it."""
    if tier == "rust":
        return ["nice", "make", "--no-print-directory", "rust-lint", "rust-tests"]
    pytest = [sys.executable, "-m", "pytest", "--tier", tier, "--durations", "10"]
    pytest += ["--junit-xml", f"target/reports/test-{tier}.xml"]
    if tier == "alone":
        return pytest + _files_that_mention("mark.alone")
    if tier == "versions":  # each of its tests starts a parallel run
        return [*pytest, "tests/versions"]
    workers = 2 if tier == "spark" else len(os.sched_getaffinity(0)) if has_neighbour else "auto"
    pytest += ["--numprocesses", str(workers), "--dist", "loadgroup", "--no-loadscope-reorder"]
    return pytest + (_files_that_mention("spark") if tier == "spark" else [])


def _files_that_mention(word):
    """Collecting only these files saves time."""
    files = sorted(map(str, Path("tests").rglob("test_*.py")))
    return [file for file in files if word in Path(file).read_text(encoding="utf-8").lower()]


def _environment(tier):
    options = [os.environ.get("JDK_JAVA_OPTIONS", ""), _UNVERIFIED, _DIRECT_SPAWN]
    if _HUGE_PAGES.exists() and "[madvise]" in _HUGE_PAGES.read_text():  # a process gets them only on request
        options.append("-XX:+UseTransparentHugePages")
    if tier == "spark":  # `make` has written this archive, which halves the start of a JVM
        options.append(f'-XX:SharedArchiveFile="{Path(sys.prefix, "spark-classes.jsa")}"')
    return os.environ | {"JDK_JAVA_OPTIONS": " ".join(options)}


async def run(step, *, is_dry=False, has_neighbour=False):
    """Run a tier or a group of steps, and return the tiers that have failed."""
    if isinstance(step, Together):
        runs = (run(inner, is_dry=is_dry, has_neighbour=True) for inner in step)
        return [tier for failed in await asyncio.gather(*runs) for tier in failed]
    if isinstance(step, InOrder):
        return [tier for inner in step for tier in await run(inner, is_dry=is_dry)]
    arguments = [sys.executable, "tests/tiers/budget.py", step, *command(step, has_neighbour=has_neighbour)]
    if is_dry:
        print(shlex.join(arguments))
        return []
    process = await asyncio.create_subprocess_exec(*arguments, env=_environment(step))
    return [step] if await process.wait() else []


if __name__ == "__main__":
    *flags, name = sys.argv[1:]
    try:
        failures = asyncio.run(run(OTHERS if name == "others" else name, is_dry="--dry-run" in flags))
    except KeyboardInterrupt:  # the tiers have got it too
        sys.exit(130)
    sys.exit(f"These tiers have failed: {', '.join(failures)}." if failures else 0)
