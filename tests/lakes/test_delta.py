"""Delta tables on disk and in the store, compared with what `deltalake` reads."""

import shutil
from datetime import UTC, date, datetime
from decimal import Decimal

import pyarrow.compute
import pytest

from comparison import assert_same_table, choose_comparison
from delta_tables import (
    CONDITIONS,
    HISTORY,
    TABLES,
    WITH_VECTORS,
    Delta,
    append,
    commit_file,
    delete_positions,
    write_deletion_vector,
    write_sidecar,
    write_unknown_feature,
    write_widened,
)
from interruption import PARTS, TOTALS, compute_totals, generate_events, interrupt
from proxy import Proxy
from samples import generate_sales
from writers import to_parquet

pytestmark = pytest.mark.sampled(6)


@pytest.fixture(scope="module")
def tables(mesh, place):
    tables = {name: Delta(place, f"delta/{name}") for name in [*TABLES, "history", "future"]}
    for name, write in TABLES.items():
        write(tables[name])
    append(tables["history"], partition_by="region")
    write_unknown_feature(tables["future"], "hologramRows")
    with mesh.declare(place.source("delta", "delta", "delta")):
        yield tables


@pytest.mark.parametrize("place", ["disk", "bucket"], indirect=True)
class TestTables:
    @pytest.mark.parametrize("name", TABLES)
    def test_table(self, mesh, place, tables, name):
        choose_comparison(place)(mesh, f"delta.{name}", tables[name].read())

    @pytest.mark.parametrize(("name", "condition"), CONDITIONS)
    def test_condition(self, mesh, tables, name, condition):
        expected = tables[name].read(condition)
        assert expected.num_rows > 0
        assert_same_table(mesh, f"delta.{name}", expected, condition)

    def test_each_commit_counts_at_once(self, mesh, place, tables):
        table = tables["history"]
        assert_same_table(mesh, "delta.history", table.read())
        for step in HISTORY:
            print("after", step.__name__)
            step(table)
            choose_comparison(place)(mesh, "delta.history", table.read())

    def test_an_unknown_reader_feature_is_refused_by_name(self, mesh, tables):
        assert "hologramRows" in mesh.error("SELECT * FROM delta.future")

    def test_a_table_is_recognised_by_any_path(self, mesh, place, tables):
        sources = [
            place.source("delta_own", "delta", "delta/deleted"),
            place.source("files_own", "files", "delta/deleted"),
            place.source("files_above", "files", "delta"),
        ]
        with mesh.declare(*sources):
            for source in sources:
                assert_same_table(mesh, f"{source.name}.deleted", tables["deleted"].read())

    def test_a_pattern_brings_no_deleted_row_back(self, mesh, place, tables):
        with mesh.declare(place.source("pattern", "files", "delta/deleted/**/*.parquet", table="t")):
            rows = mesh.rows_or_error("SELECT count(*) FROM pattern.t", ["Delta", "`delta`"])
        assert rows in ([(tables["deleted"].read().num_rows,)], None)


class TestRequests:
    EVENTS = generate_events(1)

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def declared(cls, mesh, bucket):
        for name in ("pruned", "committed"):
            Delta(bucket, f"delta_events/{name}").write(cls.EVENTS, partition_by="part")
        with mesh.declare(bucket.source("delta_events", "delta", "delta_events")):
            yield

    def test_a_partition_requests_no_object_of_another(self, mesh, proxy):
        with proxy.record("/delta_events/pruned/part=") as paths:
            rows = mesh.rows(TOTALS.format("delta_events.pruned WHERE part = 1"))
        assert rows == compute_totals(self.EVENTS.filter(pyarrow.compute.field("part") == 1))
        assert paths and all("/part=1/" in path for path in paths)

    def test_a_commit_during_a_statement(self, mesh, bucket, proxy):
        table, later = Delta(bucket, "delta_events/committed"), generate_events(2)
        held = f"/delta_events/committed/part={PARTS - 1}/"
        rows = interrupt(mesh, proxy, "delta_events.committed", held, lambda _: table.write(later, "overwrite"))
        assert rows in (compute_totals(self.EVENTS), compute_totals(later))
        assert mesh.rows(TOTALS.format("delta_events.committed")) == compute_totals(later)


def test_a_key_fetches_one_file_and_a_count_none(mesh, bucket, proxy):
    table = Delta(bucket, "keyed/t")
    rows = generate_sales(0, 3000)
    table.write(
        rows.append_column("part", pyarrow.compute.divide(rows["id"], 100)),
        partition_by="part",
        configuration=WITH_VECTORS,
    )
    added = table.find_first_action("add")
    first = 100 * int(added["partitionValues"]["part"])
    delete_positions(table, added, [7])
    with mesh.declare(bucket.source("keyed", "delta", "keyed")):
        with proxy.record("/keyed/t/part=") as paths:
            assert mesh.column("SELECT count(*) FROM keyed.t") == [2999]
        assert not paths
        for number, amounts in [(first + 7, []), (first + 8, [10 * (first + 8)])]:
            with proxy.record("/keyed/t/part=") as paths:
                assert mesh.column(f"SELECT amount FROM keyed.t WHERE id = {number}") == amounts
            assert set(paths) <= {f"/lake/keyed/t/{added['path']}"}


def test_a_deletion_vector_changes_neither_int96_nor_the_case_of_names(mesh, disk):
    moments = [datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC), datetime(1, 1, 1, tzinfo=UTC), None]
    rows = pyarrow.table({"id": [1, 2, 3], "until": moments, "Amount": [10, 20, 40]})
    table = Delta(disk, "spark/t")
    table.write(rows.slice(0, 0), configuration=WITH_VECTORS)
    options = {"use_deprecated_int96_timestamps": True, "store_schema": False}
    added = commit_file(table, "a.parquet", to_parquet(rows.rename_columns(["id", "until", "amount"]), **options), 3)
    with mesh.declare(disk.source("spark", "delta", "spark")):
        assert_same_table(mesh, "spark.t", rows)
        delete_positions(table, added, [2])
        assert_same_table(mesh, "spark.t", rows.slice(0, 2))
        assert mesh.column("SELECT id FROM spark.t WHERE until > now()") == [1]


def test_a_restored_table_gets_no_result_of_its_former_content(mesh, disk, tmp_path):
    table = Delta(disk, "restored/t")
    table.write(pyarrow.table({"n": [1]}))
    shutil.copytree(table.url, tmp_path / "saved")
    table.write(pyarrow.table({"n": [10]}))
    with mesh.declare(disk.source("restored", "delta", "restored")):
        assert [mesh.column("SELECT sum(n) FROM restored.t") for _ in range(2)] == [[11], [11]]
        shutil.rmtree(table.url)
        shutil.copytree(tmp_path / "saved", table.url)
        table.write(pyarrow.table({"n": [500]}))
        assert mesh.column("SELECT sum(n) FROM restored.t") == [501]


def test_files_are_read_in_the_types_that_their_columns_were_widened_to(mesh, disk):
    rows = pyarrow.table({"id": pyarrow.array([3], "int32"), "n": [2**60], "day": [date(2024, 2, 29)]})
    write_widened(Delta(disk, "widened/t"), rows, id="double", n="decimal(22,2)", day="timestamp_ntz")
    with mesh.declare(disk.source("widened", "delta", "widened")):
        found = mesh.rows("SELECT id / 2, n + 0.25, day FROM widened.t WHERE id < 3.5 AND day < '2024-02-29 00:00:01'")
    assert found == [(1.5, 2**60 + Decimal("0.25"), datetime(2024, 2, 29))]


def test_a_log_cannot_send_the_edge_to_another_server(mesh, disk, store):
    with Proxy(store.port) as other:
        write_sidecar(Delta(disk, "leading/t"), f"{other.endpoint}/", "?X-Amz-Signature=1")
        write_deletion_vector(Delta(disk, "leading/u"), f"{other.endpoint}/?X-Amz-Signature=")
        with mesh.declare(disk.source("leading", "delta", "leading")):
            for table in ("t", "u"):
                assert "absolute URL" in mesh.error(f"SELECT sum(id) FROM leading.{table}")
    assert not other.requests
