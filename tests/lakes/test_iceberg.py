"""Iceberg tables on disk, in the store and in a REST catalog, compared with what `pyiceberg` reads."""

import pyarrow.compute
import pytest
from pyiceberg.catalog.rest import RestCatalog

from comparison import assert_same_table
from iceberg_tables import (
    CONDITIONS,
    HISTORY,
    NAMESPACE,
    TABLES,
    UUID,
    UUIDS,
    Iceberg,
    create_catalog,
    delete_equal,
    write_deleted,
)
from interruption import PARTS, TOTALS, compute_totals, generate_events, interrupt
from proxy import Proxy
from samples import generate_sales
from store import CATALOG_BUCKET


def compare_history(mesh, name, table):
    assert_same_table(mesh, name, table.read())
    for step in HISTORY:
        print("after", step.__name__)
        step(table.open())
        assert_same_table(mesh, name, table.read())


@pytest.fixture(scope="module")
def tables(mesh, place):
    catalog = create_catalog(place, "iceberg")
    tables = {name: Iceberg(catalog, name) for name in [*TABLES, "history", "uuids", "equal"]}
    for name, write in TABLES.items():
        write(tables[name])
    tables["history"].create(generate_sales(0, 6), region="identity")
    tables["uuids"].create(UUIDS)
    tables["equal"].create(generate_sales(0, 9))
    with mesh.declare(place.source("iceberg", "iceberg", f"iceberg/{NAMESPACE}")):
        yield tables


@pytest.mark.parametrize("place", ["disk", "bucket"], indirect=True)
class TestTables:
    @pytest.mark.parametrize("name", TABLES)
    def test_table(self, mesh, tables, name):
        assert_same_table(mesh, f"iceberg.{name}", tables[name].read())

    @pytest.mark.parametrize(("name", "condition"), CONDITIONS)
    def test_condition(self, mesh, tables, name, condition):
        expected = tables[name].read(condition)
        assert expected.num_rows > 0
        assert_same_table(mesh, f"iceberg.{name}", expected, condition)

    def test_each_commit_counts_at_once(self, mesh, tables):
        compare_history(mesh, "iceberg.history", tables["history"])

    def test_equality_deletes_remove_only_equal_rows_of_earlier_commits(self, mesh, tables):
        def assert_ids(ids):
            assert mesh.column("SELECT id FROM iceberg.equal ORDER BY 1") == ids
            assert mesh.rows("SELECT count(*), sum(amount) FROM iceberg.equal") == [(len(ids), 10 * sum(ids))]

        # The regions are north, south and NULL in turn.
        table = tables["equal"].open()
        delete_equal(table, region=["north"])
        assert_ids([1, 2, 4, 5, 7, 8])
        delete_equal(table, id=[1, 2, 4], region=["south", None, None])
        assert_ids([4, 5, 7, 8])
        table.append(generate_sales(0, 3))
        assert_ids([0, 1, 2, 4, 5, 7, 8])
        delete_equal(table, region=[None])
        assert_ids([0, 1, 4, 7])

    def test_a_uuid_keeps_its_meaning(self, mesh, tables):
        assert mesh.rows(f"SELECT id, u::text FROM iceberg.uuids WHERE u = '{UUID}'") == [(1, str(UUID))]

    def test_a_table_is_recognised_by_any_path(self, mesh, place, tables):
        sources = [
            place.source("iceberg_own", "iceberg", f"iceberg/{NAMESPACE}/deleted"),
            place.source("files_own", "files", f"iceberg/{NAMESPACE}/deleted"),
            place.source("files_above", "files", f"iceberg/{NAMESPACE}"),
        ]
        with mesh.declare(*sources):
            for source in sources:
                assert_same_table(mesh, f"{source.name}.deleted", tables["deleted"].read())

    def test_a_pattern_brings_no_deleted_row_back(self, mesh, place, tables):
        with mesh.declare(place.source("pattern", "files", f"iceberg/{NAMESPACE}/deleted/**/*.parquet", table="t")):
            rows = mesh.rows_or_error("SELECT count(*) FROM pattern.t", ["Iceberg", "`iceberg`"])
        assert rows in ([(tables["deleted"].read().num_rows,)], None)


class TestCatalog:
    EVENTS = generate_events(1)

    @pytest.fixture(scope="class")
    @classmethod
    def catalog(cls, mesh, store, bucket):
        catalog = RestCatalog("rest", uri=store.catalog, prefix=CATALOG_BUCKET, **bucket.iceberg_properties)
        for namespace in (NAMESPACE, "other"):
            catalog.create_namespace(namespace)
        catalog.create_table("other.deleted", UUIDS.select(["id"]).schema).append(UUIDS.select(["id"]))
        write_deleted(Iceberg(catalog, "deleted"))
        Iceberg(catalog, "history").create(generate_sales(0, 6), region="identity")
        for name in ("pruned", "committed"):
            Iceberg(catalog, name).create(cls.EVENTS, part="identity")
        with mesh.declare(cls.source(bucket, "rest", store.catalog)):
            yield catalog

    @staticmethod
    def source(bucket, name, url, folder="", **options):
        path = f"s3://{CATALOG_BUCKET}/{folder}"
        return bucket.source(name, "iceberg", "", path=path, catalog=url, prefix=CATALOG_BUCKET, **options)

    def test_namespaces_are_schemas(self, mesh, catalog):
        assert_same_table(mesh, f"rest.{NAMESPACE}.deleted", Iceberg(catalog, "deleted").read())
        assert_same_table(mesh, "rest.other.deleted", catalog.load_table("other.deleted").scan().to_arrow())

    def test_each_commit_counts_at_once(self, mesh, catalog):
        compare_history(mesh, f"rest.{NAMESPACE}.history", Iceberg(catalog, "history"))

    def test_a_partition_requests_no_object_of_another(self, mesh, proxy, catalog):
        with proxy.record("/pruned/data/") as paths:
            rows = mesh.rows(TOTALS.format(f"rest.{NAMESPACE}.pruned WHERE part = 1"))
        assert rows == compute_totals(self.EVENTS.filter(pyarrow.compute.field("part") == 1))
        assert paths and all("/part=1/" in path for path in paths)

    def test_a_commit_during_a_statement(self, mesh, proxy, catalog):
        table, name, later = Iceberg(catalog, "committed").open(), f"rest.{NAMESPACE}.committed", generate_events(2)
        rows = interrupt(mesh, proxy, name, f"/committed/data/part={PARTS - 1}/", lambda _: table.overwrite(later))
        assert rows in (compute_totals(self.EVENTS), compute_totals(later))
        assert mesh.rows(TOTALS.format(name)) == compute_totals(later)

    def test_a_table_outside_of_path_is_not_read(self, mesh, store, bucket, catalog):
        with Proxy(store.port) as own:
            with mesh.declare(self.source(bucket, "confined", store.catalog, "other/", endpoint=own.endpoint)):
                assert mesh.column("SELECT count(*) FROM confined.other.deleted") == [2]
                assert "deleted" in mesh.error(f"SELECT * FROM confined.{NAMESPACE}.deleted")
            assert not [request for request in own.requests if f"/{NAMESPACE}/" in request.path]

    def test_the_token_goes_to_the_catalog_only(self, mesh, store, bucket, proxy, catalog, tmp_path):
        (tmp_path / "token").write_text("token-of-the-catalog\n")
        token = f"file:{tmp_path}/token"
        with Proxy(store.catalog_port) as own, mesh.declare(self.source(bucket, "bearer", own.endpoint, token=token)):
            assert mesh.column("SELECT sum(id) FROM bearer.other.deleted") == [3]
        assert {request.authorization for request in own.requests} == {"Bearer token-of-the-catalog"}
        assert not [request for request in proxy.requests if "token-of" in request.authorization]
