"""`sardonyx archive` with the real pip, which chooses among tiny wheels in a folder."""

import os
import tarfile
import zipfile

import pytest
from click.testing import CliRunner

from sardonyx import __version__
from sardonyx.cli import codes, main

PORTABLE = "cp315-abi3-manylinux_2_17_x86_64.manylinux2014_x86_64"


def wheel(folder, name, version, tag, *metadata):
    """A wheel whose one module holds its tag."""
    path, info = folder / f"{name}-{version}-{tag}.whl", f"{name}-{version}.dist-info"
    with zipfile.ZipFile(path, "w") as file:
        file.writestr(f"{name}/__init__.py", tag)
        lines = ["Metadata-Version: 2.1", f"Name: {name}", f"Version: {version}", *metadata]
        file.writestr(f"{info}/METADATA", "\n".join(lines) + "\n")
        file.writestr(f"{info}/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: {tag}\n")
        file.writestr(f"{info}/entry_points.txt", f"[console_scripts]\n{name} = {name}:main\n")
        file.writestr(f"{info}/RECORD", "")
    return path


@pytest.fixture
def ours(tmp_path, monkeypatch):
    (index := tmp_path / "index").mkdir()
    for python in ("cp315-cp315", "cp316-cp316"):
        for platform in ("manylinux2014_x86_64", "manylinux_2_27_x86_64", "manylinux_2_34_x86_64"):
            wheel(index, "numpy", "2.0", f"{python}-{platform}")
        wheel(index, "numpy", "2.0", f"{python}-manylinux_2_28_aarch64")
    for version in ("2.3", "3.0"):
        wheel(index, "pandas", version, "py3-none-any")
    for name in [name for name in os.environ if name.startswith("PIP_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(index))
    monkeypatch.chdir(tmp_path)
    needs = [f'Requires-Dist: {name}; extra == "spark-provided"' for name in ("numpy", "pandas")]
    needs += ["Provides-Extra: spark-provided", "Provides-Extra: spark", 'Requires-Dist: pyspark; extra == "spark"']
    return lambda tag=PORTABLE, version=__version__: wheel(tmp_path, "sardonyx", version, tag, *needs)


def archive(*arguments):
    return CliRunner().invoke(main, ["archive", *map(str, arguments)])


@pytest.mark.parametrize(
    ("tag", "options", "numpy", "pandas"),
    [
        (PORTABLE, ["--python", "3.15"], "cp315-cp315-manylinux_2_27_x86_64", "3.0"),
        (
            PORTABLE,
            ["--python", "3.16.4", "--glibc", "2.26", "--with", "pandas<3"],
            "cp316-cp316-manylinux2014_x86_64",
            "2.3",
        ),
        ("cp315-abi3-manylinux_2_28_aarch64", ["--python", "3.16"], "cp316-cp316-manylinux_2_28_aarch64", "3.0"),
    ],
)
def test_the_dependencies_are_those_of_the_executors(ours, tag, options, numpy, pandas):
    before = os.umask(0o077)
    try:
        result = archive(ours(tag), *options)
    finally:
        os.umask(before)
    assert result.exit_code == 0, result.output
    assert "--archives 'sardonyx.tar.gz#libraries' --conf spark.executorEnv.PYTHONPATH=libraries" in result.stdout
    assert f"numpy 2.0, pandas {pandas}, sardonyx {__version__}" in result.stderr
    with tarfile.open("sardonyx.tar.gz") as tar:
        assert {name for name in tar.getnames() if not set(name) & set("-/")} == {"numpy", "pandas", "sardonyx"}
        assert tar.extractfile("numpy/__init__.py").read().decode() == numpy
        assert {member.mode for member in tar} == {0o644, 0o755}


@pytest.mark.parametrize(
    ("tag", "options", "message"),
    [
        ("cp315-abi3-macosx_11_0_arm64", [], "is not a manylinux wheel"),
        ("cp315-abi3-manylinux_2_34_x86_64", [], "needs glibc 2.34, but the archive is for 2.28"),
        (PORTABLE, ["--python", "3.14"], "needs Python 3.15 or later, not 3.14: ship an interpreter"),
        (PORTABLE, ["--python", "python3"], "'python3' is not a version such as 3.15"),
        (PORTABLE, ["-o", "libraries.zip"], "must end with .tar.gz or .tgz"),
        (PORTABLE, ["-o", "missing/libraries.tgz"], "the folder missing does not exist"),
        (PORTABLE, ["--python", "3.17"], "pip cannot install the packages for Python 3.17"),
    ],
)
def test_a_failure_names_its_cause_and_keeps_the_last_archive(ours, tmp_path, tag, options, message):
    (tmp_path / "sardonyx.tar.gz").write_text("the last one")
    given = ours(tag)
    result = archive(given, *options)
    assert (result.exit_code, message in result.stderr) == (codes.FAILED, True), result.output
    assert (tmp_path / "sardonyx.tar.gz").read_text() == "the last one"
    assert {each.name for each in tmp_path.iterdir()} == {"index", "sardonyx.tar.gz", given.name}


def test_a_wheel_of_another_name_or_version(ours):
    assert "is not named like a wheel of Sardonyx" in archive(ours().rename("sardonyx.whl")).stderr
    assert "warning: the wheel is of version 0.0.1" in archive(ours(version="0.0.1"), "--python", "3.14").stderr
