"""Options and fixtures of the tests of operating a mesh."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from processes import Process


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--binary", type=Path, required=True, help="the path of `greylag`")
    parser.addoption("--haproxy", type=Path, help="the folder into which Debian's HAProxy is unpacked")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    count = {name: len(terminalreporter.stats.get(name, [])) for name in ("passed", "failed", "error", "skipped")}
    failed = count["failed"] + count["error"]
    print(f"Summary tests run: {count['passed']} passed, {failed} failed, {count['skipped']} skipped")


@pytest.fixture
def binary(pytestconfig: pytest.Config) -> Path:
    return Path(pytestconfig.getoption("binary"))


@pytest.fixture
def processes() -> Iterator[list[Process]]:
    """The processes in this list are killed when the test ends."""
    started: list[Process] = []
    yield started
    for process in started:
        process.kill()
