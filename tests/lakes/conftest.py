"""The servers that all tests share, and the summary that `tests/run` counts."""

import os
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from mesh import Mesh, Source
from places import Bucket, Disk, Place
from proxy import Proxy
from store import Store

pytest_plugins = ["long_runs"]

# The writing libraries must not look for a cloud, use the caller's account, or go through a proxy.
for variable in list(os.environ):
    if variable.upper().startswith(("AWS_", "PYICEBERG_")) or variable.upper().endswith("_PROXY"):
        del os.environ[variable]
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
pytest.register_assert_rewrite("cases", "comparison")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--binary", type=Path, help="the `greylag` program")
    parser.addoption("--weed", type=Path, help="the program of SeaweedFS; without it, tests of the store are skipped")
    parser.addoption("--azurite", help="the program of Azure's emulator; without it, its test is skipped")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Local files come first, while the store does not take writes yet."""
    items.sort(key=lambda item: (item.path.name != "test_files.py", item.path.name))


def pytest_unconfigure(config: pytest.Config) -> None:
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        passed, failed, errors, skipped = (
            len(reporter.stats.get(outcome, [])) for outcome in ("passed", "failed", "error", "skipped")
        )
        print(f"Summary tests run: {passed} passed, {failed + errors} failed, {skipped} skipped")


@pytest.fixture(scope="session", autouse=True)
def starting_store(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store | None]:
    if not (weed := pytestconfig.getoption("weed")):
        yield None
        return
    store = Store(weed, tmp_path_factory.mktemp("store"))
    store.start()
    yield store
    store.kill()


@pytest.fixture(scope="session")
def store(starting_store: Store | None) -> Store:
    if starting_store is None:
        pytest.skip("micromamba is not installed; it fetches SeaweedFS from conda-forge")
    starting_store.wait_until_ready()
    starting_store.create_buckets()
    return starting_store


@pytest.fixture(scope="session")
def mesh(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mesh]:
    mesh = Mesh(pytestconfig.getoption("binary"), tmp_path_factory.mktemp("mesh"))
    try:
        mesh.start()
        yield mesh
    finally:
        mesh.kill()


@pytest.fixture(scope="session")
def disk(tmp_path_factory: pytest.TempPathFactory) -> Disk:
    return Disk(tmp_path_factory.mktemp("disk"))


@pytest.fixture(scope="session")
def proxy(store: Store) -> Iterator[Proxy]:
    with Proxy(store.port) as proxy:
        yield proxy


@pytest.fixture(scope="session")
def bucket(store: Store, proxy: Proxy) -> Bucket:
    return Bucket(store, proxy)


@pytest.fixture(scope="module")
def place(request: pytest.FixtureRequest) -> Place:
    """The fixture `disk` or `bucket`, by the test's parameter."""
    place: Place = request.getfixturevalue(request.param)
    return place


@pytest.fixture(scope="module")
def database(mesh: Mesh, tmp_path_factory: pytest.TempPathFactory) -> Iterator[psycopg.Connection]:
    """A connection to PostgreSQL itself, whose table `counted` and view `coin` the mesh has in `db.lakes`."""
    if not (url := os.environ.get("GREYLAG_TEST_POSTGRES_URL")):
        pytest.skip("GREYLAG_TEST_POSTGRES_URL is not set; `tests/databases start` prints it")
    reference = tmp_path_factory.mktemp("database") / "url"
    reference.write_text(url)
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(
            "DROP SCHEMA IF EXISTS lakes CASCADE; CREATE SCHEMA lakes; CREATE TABLE lakes.counted (n int)"
        )
        connection.execute("CREATE VIEW lakes.coin AS SELECT CASE WHEN random() < 0.5 THEN 1 END AS n")
        with mesh.declare(Source("db", "postgres", {"url": f"file:{reference}", "schemas": "lakes"}, "disk")):
            yield connection
        connection.execute("DROP SCHEMA lakes CASCADE")
