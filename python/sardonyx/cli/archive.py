"""`sardonyx archive`: Sardonyx and its dependencies in one file, for `spark-submit --archives`."""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

import click

from sardonyx import __version__
from sardonyx.cli import common


def _version(_context: click.Context, parameter: click.Parameter, text: str | None) -> tuple[int, int]:
    if text is None:
        return sys.version_info[:2]
    major, example = ("2", "2.28") if parameter.name == "glibc" else ("3", "3.15")
    if (found := re.fullmatch(rf"{major}\.([0-9]{{1,2}})(\.[0-9]+)?", text.strip())) is None:
        raise click.BadParameter(f"{text!r} is not a version such as {example}")
    return int(major), int(found[1])


@click.command()
@click.argument("wheel_file", metavar="WHEEL", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option(
    "-o",
    "--output",
    type=click.Path(dir_okay=False, path_type=Path),
    default="sardonyx.tar.gz",
    show_default=True,
    help="The archive, which is replaced if it exists.",
)
@click.option(
    "--python",
    metavar="VERSION",
    callback=_version,
    help="The executors' version of Python, such as 3.15.  [default: that of this command]",
)
@click.option(
    "--glibc",
    metavar="VERSION",
    default="2.28",
    show_default=True,
    callback=_version,
    help="The executors' oldest version of glibc, which `ldd --version` shows.",
)
@click.option(
    "--with",
    "requirements",
    metavar="REQUIREMENT",
    multiple=True,
    help="Another package, or the version of a dependency, such as pandas==3.1.2. May be repeated.",
)
def archive(
    wheel_file: Path, output: Path, python: tuple[int, int], glibc: tuple[int, int], requirements: tuple[str, ...]
) -> None:
    """Pack Sardonyx and its dependencies for a Spark cluster.

    WHEEL is Sardonyx's manylinux wheel for the executors' processor. pip fetches the dependencies for that platform,
    without PySpark, so you can make the archive on any machine, without Rust and without Java.

    \b
    Examples:
      sardonyx archive dist/sardonyx-*.whl
      sardonyx archive dist/sardonyx-*.whl --python 3.15 --with pandas==3.1.2 -o libraries.tar.gz
    """
    from sardonyx.spark.archive import Wheel, write_archive

    with common.failures():
        wheel = Wheel.at(wheel_file)
        if wheel.version != __version__:
            common.warn(f"the wheel is of version {wheel.version} and this command of {__version__}; "
                        "the driver and the executors need the same version")  # fmt: skip
        click.echo("Fetching and packing the dependencies, which takes about a minute.", err=True)
        versions = write_archive(wheel, output, python, glibc, requirements)
    packages = ", ".join(f"{name} {version}" for name, version in versions.items())
    size = output.stat().st_size / 1e6
    click.echo(f"Wrote {output} ({size:,.0f} MB) for Python {python[0]}.{python[1]}, with {packages}.", err=True)
    archives = shlex.quote(f"{output}#libraries")
    click.echo(f"spark-submit --archives {archives} --conf spark.executorEnv.PYTHONPATH=libraries job.py")
