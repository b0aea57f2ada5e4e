"""Runs the scripts of this folder, which need DuckDB with extensions. They have a Python environment of their own,
because the extensions are packaged for another version of DuckDB than the one that the other tests use."""

import functools
import pathlib
import sys

from programs import command

HERE = pathlib.Path(__file__).parent
# Its packages, kept between runs.
HOME = pathlib.Path.home() / ".cache" / "greylag" / "duckdb-venv"
SECONDS_MAX = 300


@functools.cache
def install() -> str:
    """Returns the path of the interpreter."""
    if not (HOME / "bin" / "pip").exists():
        command(sys.executable, "-m", "venv", str(HOME))
    python = str(HOME / "bin" / "python")
    command(python, "-m", "pip", "install", "--quiet", "--only-binary", ":all:", "-r", str(HERE / "requirements.txt"))
    return python


def run(script: str, *arguments: str, given: str = "") -> str:
    """What a script prints, with `given` as its input."""
    return str(command(install(), "-B", str(HERE / script), *arguments, input=given, timeout=SECONDS_MAX))
