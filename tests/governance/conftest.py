"""The servers that all tests share, and the summary that `tests/run` counts."""

import os
from pathlib import Path

import psycopg
import pytest

from certificates import write_certificates
from directory import Directory
from issuers import Issuers
from mesh import Mesh, filter_by_region, permit, policy, source
from postgres import Database

pytest_plugins = ["long_runs"]


def pytest_addoption(parser):
    parser.addoption("--binary", type=Path, help="the `greylag` program")
    parser.addoption("--openldap", type=Path, help="OpenLDAP's unpacked packages; without them, its tests are skipped")
    parser.addoption("--vault", type=Path, help="the `vault` program; without it, its tests are skipped")


def pytest_unconfigure(config):
    if reporter := config.pluginmanager.get_plugin("terminalreporter"):
        counts = {name: len(reporter.stats.get(name, [])) for name in ("passed", "failed", "error", "skipped")}
        failed = counts["failed"] + counts["error"]
        print(f"Summary tests run: {counts['passed']} passed, {failed} failed, {counts['skipped']} skipped")


@pytest.fixture(scope="session")
def certificates(tmp_path_factory):
    return write_certificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="session")
def issuers(certificates):
    return Issuers(certificates)


@pytest.fixture(scope="session")
def optional_directory(pytestconfig, tmp_path_factory, certificates):
    programs = pytestconfig.getoption("openldap")
    return programs and Directory(programs, tmp_path_factory.mktemp("directory"), certificates)


@pytest.fixture(scope="session")
def directory(optional_directory):
    return optional_directory or pytest.skip("OpenLDAP comes from Debian's packages, and there is no apt-get")


@pytest.fixture(scope="session")
def mesh(pytestconfig, tmp_path_factory, issuers, optional_directory):
    """Everybody but the group `External Staff` may read `shop.orders`, within their region if they have one."""
    shop = tmp_path_factory.mktemp("shop")
    (shop / "orders.csv").write_text("id,region\n1,north\n2,south\n3,south\n")
    with Mesh(pytestconfig.getoption("binary"), tmp_path_factory.mktemp("mesh")) as mesh:
        mesh.start(issuers.write_settings() + (optional_directory.write_settings() if optional_directory else ""))
        mesh.start_edge()
        mesh.apply(
            source("shop", "files", path=shop),
            source("marts", "delta", path=tmp_path_factory.mktemp("marts"), writable="true", memories="true"),
            {"kind": "Attribute", "name": "region", "type": "text"},
            {"kind": "Attribute", "name": "teams", "type": "texts"},
            permit("all-read", "shop.main.orders, marts.main.memories"),
            filter_by_region("own-region", "shop.main.orders"),
            policy("external", '@tables("shop.*.*") forbid (principal in Group::"External Staff", action, resource);'),
        )
        mesh.await_rows("SELECT count(*) FROM shop.orders UNION ALL SELECT count(*) + 3 FROM memories", [(3,), (3,)])
        yield mesh


@pytest.fixture
def tmp_path(tmp_path_factory):
    """The folder outlasts its test. A source that had lost its folder would change the errors of later tests."""
    return tmp_path_factory.mktemp("test")


@pytest.fixture
def single(pytestconfig, tmp_path):
    """A mesh of one node, which the test starts."""
    with Mesh(pytestconfig.getoption("binary"), tmp_path, "a") as mesh:
        yield mesh


@pytest.fixture(scope="session")
def analyst(mesh):
    return mesh.issue_token("analyst", "--role", "analyst")


@pytest.fixture(scope="session")
def people(tmp_path_factory):
    """A folder with the tables `people` and `staff`."""
    folder = tmp_path_factory.mktemp("people")
    for table in ("people", "staff"):
        (folder / f"{table}.csv").write_text("id,region,ssn\n1,north,abc\n2,south,def\n")
    return folder


@pytest.fixture(scope="session")
def database(tmp_path_factory):
    """A connection to PostgreSQL, and the reference with which a source finds it."""
    if not (url := os.environ.get("GREYLAG_TEST_POSTGRES_URL")):
        pytest.skip("GREYLAG_TEST_POSTGRES_URL is not set; `tests/databases start` prints it")
    reference = tmp_path_factory.mktemp("database") / "url"
    reference.write_text(url)
    with psycopg.connect(url, autocommit=True) as connection:
        yield connection, f"file:{reference}"


@pytest.fixture(scope="module")
def own_database(request):
    """A database for one file of tests. `DATABASE` there has its name, and `ROLES` a pattern for the roles it creates."""
    if not (url := os.environ.get("GREYLAG_TEST_POSTGRES_ADMIN_URL")):
        pytest.skip("GREYLAG_TEST_POSTGRES_ADMIN_URL is not set; `tests/databases start` prints it")
    database = Database(url, request.module.DATABASE, request.module.ROLES)
    yield database
    database.drop()


@pytest.fixture(scope="module")
def own_mesh(pytestconfig, tmp_path_factory):
    """Three nodes for one file of tests, which starts them."""
    with Mesh(pytestconfig.getoption("binary"), tmp_path_factory.mktemp("own")) as mesh:
        yield mesh
