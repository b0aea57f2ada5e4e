"""Most tests of the module run twice: on an embedded node, and on a rack."""

import os
from pathlib import Path

import greylag
import psycopg
import pytest

from machines import Machine, start_rack, wait_until_well


def pytest_addoption(parser):
    parser.addoption("--dist-dir", type=Path, help="the folder of the packages")
    parser.addoption("--long", action="store_true")


def pytest_unconfigure(config):
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        count = {outcome: len(reporter.stats.get(outcome, [])) for outcome in ("passed", "failed", "error", "skipped")}
        print(
            f"Summary tests run: {count['passed']} passed, {count['failed'] + count['error']} failed, {count['skipped']} skipped"
        )


@pytest.fixture(autouse=True)
def outside_the_checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(scope="session")
def rack(tmp_path_factory):
    machines = start_rack(tmp_path_factory.mktemp("rack"))
    yield machines
    for machine in machines:
        machine.process.kill()


@pytest.fixture
def single(tmp_path):
    machine = Machine(tmp_path / "single", "single")
    wait_until_well([machine])
    yield machine
    machine.process.kill()


@pytest.fixture
def embedded():
    with greylag.connect() as connection:
        yield connection


@pytest.fixture(params=["embedded", "remote"])
def db(request):
    connect = greylag.connect if request.param == "embedded" else request.getfixturevalue("rack")[0].connect
    with connect() as connection:
        yield connection


@pytest.fixture
def postgres_url():
    if not (url := os.environ.get("GREYLAG_TEST_POSTGRES_URL")):
        pytest.skip("GREYLAG_TEST_POSTGRES_URL is not set; `tests/databases start` prints it")
    return url


@pytest.fixture
def postgres(postgres_url):
    with psycopg.connect(postgres_url, autocommit=True, options="-c search_path=python -c TimeZone=UTC") as connection:
        connection.execute("DROP SCHEMA IF EXISTS python CASCADE; CREATE SCHEMA python")
        yield connection
        connection.execute("DROP SCHEMA python CASCADE")
