"""Iceberg tables on disk, in the store and in a REST catalog, compared with what `pyiceberg` reads."""

import gzip
import json
from pathlib import Path

import pyarrow.compute
import pytest
from pyiceberg.catalog.rest import RestCatalog

from comparison import assert_same_table, choose_comparison
from iceberg_tables import (
    CONDITIONS,
    HISTORY,
    NAMESPACE,
    OTHER_TABLES,
    TABLES,
    UUID,
    UUIDS,
    VISITS,
    Iceberg,
    create_catalog,
    write_deleted,
)
from interruption import PARTS, TOTALS, compute_totals, generate_events, interrupt
from lake_tables import delete_equal
from places import Disk
from processes import wait_for
from proxy import Proxy
from samples import NESTED, generate_sales
from store import CATALOG_BUCKET
from writers import to_parquet


def compare_history(mesh, name, table, compare=assert_same_table):
    assert_same_table(mesh, name, table.read())
    for step in HISTORY:
        print("after", step.__name__)
        step(table.open())
        compare(mesh, name, table.read())


@pytest.fixture(scope="module")
def tables(mesh, place):
    catalog = create_catalog(place, "iceberg")
    tables = {name: Iceberg(catalog, name) for name in TABLES | OTHER_TABLES}
    for name, write in (TABLES | OTHER_TABLES).items():
        write(tables[name])
    with mesh.declare(place.source("iceberg", "iceberg", f"iceberg/{NAMESPACE}")):
        yield tables


@pytest.mark.parametrize("place", ["disk", "bucket"], indirect=True)
class TestTables:
    @pytest.mark.parametrize("name", TABLES)
    def test_table(self, mesh, place, tables, name):
        choose_comparison(place)(mesh, f"iceberg.{name}", tables[name].read())

    @pytest.mark.parametrize(("name", "condition"), CONDITIONS)
    def test_condition(self, mesh, tables, name, condition):
        expected = tables[name].read(condition)
        assert expected.num_rows > 0
        assert_same_table(mesh, f"iceberg.{name}", expected, condition)

    def test_each_commit_counts_at_once(self, mesh, place, tables):
        compare_history(mesh, "iceberg.history", tables["history"], choose_comparison(place))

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

    def test_equality_deletes_by_a_column_that_only_the_manifest_has(self, mesh, tables):
        delete_equal(tables["migrated_equal"].open(), "west", id=[3], region=["west"])
        assert mesh.column("SELECT id FROM iceberg.migrated_equal ORDER BY 1") == [0, 1, 2, 4, 5]

    def test_equality_deletes_by_a_widened_column(self, mesh, tables):
        delete_equal(tables["widened_equal"].open(), amount=[10, 2**40])
        assert mesh.column("SELECT id FROM iceberg.widened_equal ORDER BY 1") == [0, 2, 3, 4, 5, 22, 23, 24]

    def test_equality_deletes_by_a_uuid(self, mesh, tables):
        delete_equal(tables["uuids_equal"].open(), u=UUIDS["u"].slice(0, 1))
        assert mesh.column("SELECT id FROM iceberg.uuids_equal") == [2]

    def test_equality_deletes_outlast_their_column(self, mesh, tables):
        table = tables["dropped_equal"].open()
        delete_equal(table, amount=[10, 40])
        table.update_schema().delete_column("amount").commit()
        assert mesh.column("SELECT id FROM iceberg.dropped_equal ORDER BY 1") == [0, 2, 3, 5]

    def test_equality_deletes_by_a_partition_that_files_store(self, mesh, tables):
        delete_equal(tables["parted_equal"].open(), "north", id=[3], region=["north"])
        assert mesh.column("SELECT id FROM iceberg.parted_equal WHERE region = 'north' ORDER BY 1") == [0, 6]

    def test_nanoseconds_of_an_imported_file_are_not_taken_for_microseconds(self, mesh, tables):
        assert_same_table(mesh, "iceberg.nanoseconds", VISITS)

    def test_nested_columns_of_an_imported_file_are_found_by_their_names(self, mesh, tables):
        assert_same_table(mesh, "iceberg.without_ids", NESTED)

    def test_a_file_must_store_the_field_of_a_struct_that_is_its_partition(self, mesh, tables):
        assert mesh.column("SELECT place FROM iceberg.stored_key") == [{"town": "Graz", "zip": 8010}]
        assert "lacks the field `place.town`" in mesh.error("SELECT place FROM iceberg.absent_key")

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


def add_column(kind, **more):
    column = {"id": 9, "name": "odd", "required": False, "type": kind} | more
    return lambda metadata: metadata["schemas"][-1]["fields"].append(column)


def add_partition(**field):
    return lambda metadata: metadata["partition-specs"][-1]["fields"].append({"field-id": 1000, "name": "p"} | field)


# Changes of a table's metadata that `pyiceberg` cannot write, by what their error must say.
FEATURES = {
    "version 4 of the format": lambda metadata: metadata.update({"format-version": 4}),
    "`variant` in column `odd`": add_column("variant"),
    "`geometry(OGC:CRS84)` in column `odd`": add_column("geometry(OGC:CRS84)"),
    "`geography` in column `odd`": add_column(
        {"type": "list", "element-id": 10, "element": "geography", "element-required": False}
    ),
    "transform `zorder`": add_partition(**{"source-id": 1, "transform": "zorder"}),
    "`bucket[4]` of several columns": add_partition(**{"source-ids": [1, 3], "transform": "bucket[4]"}),
    "encryption": lambda metadata: metadata["properties"].update({"encryption.key-id": "k"}),
}


class TestMetadata:
    @pytest.fixture
    def table(self, mesh, disk, tmp_path):
        table = Iceberg(create_catalog(disk, tmp_path.name), "t").create(generate_sales(0, 6))
        with mesh.declare(disk.source("changed", "iceberg", f"{tmp_path.name}/{NAMESPACE}")):
            yield table

    @staticmethod
    def commit_version_3(table, change):
        """As the next file, packed with gzip."""
        metadata = json.loads(Path(table.metadata_location).read_text()) | {"format-version": 3, "next-row-id": 0}
        metadata["schemas"].append(metadata["schemas"][0] | {"schema-id": 1})
        metadata = json.loads(json.dumps(metadata | {"current-schema-id": 1}))
        change(metadata)
        Path(table.location(), "metadata/v9.gz.metadata.json").write_bytes(gzip.compress(json.dumps(metadata).encode()))

    def test_a_new_column_has_its_default(self, mesh, table):
        self.commit_version_3(table, add_column("int", **{"initial-default": 7}))
        assert mesh.rows("SELECT count(*), sum(odd) FROM changed.t WHERE odd = 7") == [(6, 42)]

    @pytest.mark.parametrize("feature", FEATURES)
    def test_a_feature_is_refused_by_name(self, mesh, table, feature):
        self.commit_version_3(table, FEATURES[feature])
        assert feature in mesh.error("SELECT * FROM changed.t")

    @pytest.mark.parametrize("rows", [1, 100])
    def test_a_replaced_data_file_is_named(self, mesh, table, rows):
        (task,) = table.scan().plan_files()
        Path(task.file.file_path).write_bytes(to_parquet(generate_sales(0, rows), store_schema=False))
        error = mesh.error("SELECT sum(id) FROM changed.t")
        assert task.file.file_path in error and f"its manifest says {task.file.file_size_in_bytes}" in error


def test_a_moved_table_with_relative_paths(mesh, disk, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    table = Iceberg(create_catalog(Disk(Path()), "here"), "t").create(generate_sales(0, 6))
    metadata = Path(table.metadata_location)
    metadata.write_text(json.dumps(json.loads(metadata.read_text()) | {"location": f"./{table.location()}"}))
    Path("here").rename(disk.root / "moved")
    with mesh.declare(disk.source("moved", "iceberg", f"moved/{NAMESPACE}")):
        assert_same_table(mesh, "moved.t", generate_sales(0, 6))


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

    @pytest.mark.parametrize(("version", "cause"), [(4, "version 4 of the format"), (None, "cannot be read")])
    def test_an_answer_that_cannot_be_read_is_not_quoted(self, mesh, store, bucket, catalog, version, cause):
        def rewrite(content):
            if "metadata" not in (answer := json.loads(content)):
                return content
            metadata = answer["metadata"] | {"format-version": version}
            return json.dumps({"config": {"s3.secret-access-key": "vended-key"}, "metadata": metadata}).encode()

        with Proxy(store.catalog_port, rewrite) as own, mesh.declare(self.source(bucket, "later", own.endpoint)):
            error = mesh.error("SELECT * FROM later.other.deleted")
        assert cause in error
        assert "vended-key" not in error + mesh.nodes["edge"].log.read_text()

    def test_the_token_goes_to_the_catalog_only(self, mesh, store, bucket, proxy, catalog, tmp_path):
        (tmp_path / "token").write_text("token-of-the-catalog\n")
        token = f"file:{tmp_path}/token"
        with Proxy(store.catalog_port) as own, mesh.declare(self.source(bucket, "bearer", own.endpoint, token=token)):
            assert mesh.column("SELECT sum(id) FROM bearer.other.deleted") == [3]
        assert {request.authorization for request in own.requests} == {"Bearer token-of-the-catalog"}
        assert not [request for request in proxy.requests if "token-of" in request.authorization]

    def test_a_rotated_token_takes_effect(self, mesh, store, bucket, catalog, tmp_path):
        def rotate(text):
            (tmp_path / "next").write_text(text)
            (tmp_path / "next").replace(tmp_path / "token")

        rotate("first")
        token = f"file:{tmp_path}/token"
        with Proxy(store.catalog_port) as own, mesh.declare(self.source(bucket, "rotated", own.endpoint, token=token)):
            assert mesh.column("SELECT sum(id) FROM rotated.other.deleted") == [3]
            rotate("second")
            wait_for("the new token", lambda: own.requests[-1].authorization == "Bearer second")
            before = len(own.requests)
            assert mesh.column("SELECT sum(id) FROM rotated.other.deleted") == [3]
            loads = [request for request in own.requests[before:] if request.path.endswith("/tables/deleted")]
            assert "Bearer second" in {request.authorization for request in loads}
