"""Iceberg tables with histories, written by `pyiceberg` and polars.

`pyiceberg` deletes by rewriting files, so files of deletes are committed with its manifest writer. The expected rows
are those that it reads, unless it cannot.
"""

import uuid
from collections.abc import Callable
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from typing import Any

import polars
import pyarrow
from pyiceberg import transforms
from pyiceberg.catalog import Catalog
from pyiceberg.catalog.memory import InMemoryCatalog
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.table import Table
from pyiceberg.table.update.schema import UpdateSchema
from pyiceberg.typedef import Record
from pyiceberg.types import DecimalType, DoubleType, IntegerType, LongType, StringType

from lake_tables import DELETES_SCHEMA, commit_deletes
from places import Place
from samples import NESTED, ODD, TYPES, add_notes, generate_sales
from writers import to_parquet

NAMESPACE = "shop"
VISITS = pyarrow.table(
    {
        "id": range(6),
        "seen": [datetime(1969, 12, 31, 23) + timedelta(hours=hours) for hours in (0, 1, 2, 30, 900, 9000)],
        "town": ["Malmö", "Malta", "Graz", None, "Ma", "Gravesend"],
    }
)


def create_catalog(place: Place, folder: str) -> Catalog:
    """A catalog that only the writer knows. The mesh gets the folder of its namespace."""
    catalog = InMemoryCatalog(folder, warehouse=place.locate(folder), **place.iceberg_properties)
    catalog.create_namespace(NAMESPACE)
    return catalog


class Iceberg:
    """A table of a catalog. It need not exist yet."""

    def __init__(self, catalog: Catalog, name: str) -> None:
        self.catalog, self.name = catalog, f"{NAMESPACE}.{name}"

    def open(self) -> Table:
        return self.catalog.load_table(self.name)

    def read(self, condition: str = "true") -> pyarrow.Table:
        return self.open().scan(condition).to_arrow()

    def create(self, rows: pyarrow.Table, version: int = 2, **partitions: str) -> Table:
        """`partitions` has a transform for each column."""
        table = self.catalog.create_table(self.name, rows.schema, properties={"format-version": str(version)})
        for column, transform in partitions.items():
            table.update_spec().add_field(column, transforms.parse_transform(transform)).commit()
        if rows.num_rows:
            table.append(rows)
        return table


def append(table: Table) -> None:
    table.append(generate_sales(6, 12))


def delete(table: Table) -> None:
    table.delete("id IN (1, 7) OR region IS NULL")


def update(table: Table) -> None:
    rows = generate_sales(9, 11)
    table.upsert(rows.set_column(2, "amount", pyarrow.array([-1, -2], "int32")), ["id"])


def overwrite_partition(table: Table) -> None:
    table.overwrite(generate_sales(21, 22), "region = 'north'")


def compact(table: Table) -> None:
    table.overwrite(table.scan().to_arrow())


def expire_snapshots(table: Table) -> None:
    table.maintenance.expire_snapshots().older_than(datetime.now(UTC)).commit()


def add_column(table: Table) -> None:
    table.update_schema().add_column("note", StringType()).commit()
    table.append(add_notes(generate_sales(22, 25)))


def widen_column(table: Table) -> None:
    table.update_schema().update_column("amount", LongType()).commit()
    table.append(add_notes(generate_sales(25, 26)).set_column(2, "amount", pyarrow.array([2**40])))


def rename_column(table: Table) -> None:
    table.update_schema().rename_column("amount", "total").commit()


def drop_column(table: Table) -> None:
    table.update_schema().delete_column("note").commit()


def add_dropped_column(table: Table) -> None:
    """The new column must not show the values of the dropped one."""
    table.update_schema().add_column("note", StringType()).move_first("note").commit()


def change_partitions(table: Table) -> None:
    table.update_spec().remove_field("region").add_field("id", transforms.BucketTransform(2)).commit()
    table.append(pyarrow.table({"id": [40, 41, 42], "region": ["north", "west", None]}))


def roll_back(table: Table) -> None:
    table.manage_snapshots().rollback_to_snapshot(table.history()[-2].snapshot_id).commit()


def delete_all(table: Table) -> None:
    table.delete()


# Steps that follow each other on one table.
HISTORY = (
    append,
    delete,
    update,
    overwrite_partition,
    compact,
    expire_snapshots,
    add_column,
    widen_column,
    rename_column,
    drop_column,
    add_dropped_column,
    change_partitions,
    roll_back,
    delete_all,
)


def write_position_deletes(iceberg: Iceberg) -> None:
    """Deletes rows of several batches of one file. A second file has no deletes."""
    table, positions = iceberg.create(generate_sales(0, 10_000)), [0, 3, 3999, 4000, 8192, 9998]
    (task,) = table.scan().plan_files()
    rows = pyarrow.table([[task.file.file_path] * len(positions), positions], DELETES_SCHEMA)
    commit_deletes(table, DataFileContent.POSITION_DELETES, rows)
    table.append(generate_sales(10_000, 10_003))
    assert iceberg.read().num_rows == 10_003 - len(positions)


def commit_file(table: Table, name: str, content: bytes, rows: int, *partition: Any) -> None:
    """Adds a Parquet file of another writer, without field ids and statistics."""
    path = f"{table.location()}/data/{name}"
    with table.io.new_output(path).create() as file:
        file.write(content)
    facts: dict[str, Any] = {"record_count": rows, "file_size_in_bytes": len(content), "partition": Record(*partition)}
    data = DataFile.from_args(content=DataFileContent.DATA, file_path=path, file_format=FileFormat.PARQUET, **facts)
    data.spec_id = table.spec().spec_id
    with table.transaction() as transaction, transaction.update_snapshot().fast_append() as snapshot:
        transaction.set_properties({"schema.name-mapping.default": table.schema().name_mapping.model_dump_json()})
        snapshot.append_data_file(data)


def write_deleted(iceberg: Iceberg, version: int = 2) -> None:
    iceberg.create(generate_sales(0, 6), version).delete("id = 1")


def write_with_polars(iceberg: Iceberg) -> None:
    polars.DataFrame(generate_sales(0, 6)).write_iceberg(iceberg.create(generate_sales(0, 0)), "append")


def write_swapped(iceberg: Iceberg) -> None:
    """Two columns exchange their names, so reading by name gives the other one's values."""
    table = iceberg.create(add_notes(generate_sales(0, 6)))
    for old, new in (("note", "former"), ("region", "note"), ("former", "region")):
        table.update_schema().rename_column(old, new).commit()


def write_widened(iceberg: Iceberg, **partitions: str) -> None:
    """The first file has 32 bits for `amount`, and no `note`."""
    table = iceberg.create(generate_sales(0, 6), 2, **partitions)
    add_column(table)
    widen_column(table)


def write_widened_fractions(iceberg: Iceberg) -> None:
    def build_row(number: int, price: str, digits: int, ratio: str) -> pyarrow.Table:
        prices = pyarrow.array([Decimal(price)], pyarrow.decimal128(digits, 2))
        return pyarrow.table({"id": [number], "price": prices, "ratio": pyarrow.array([0.1], ratio)})

    table = iceberg.create(build_row(1, "-1.25", 5, "float32"))
    table.update_schema().update_column("price", DecimalType(20, 2)).update_column("ratio", DoubleType()).commit()
    table.append(build_row(2, "123456789012.50", 20, "float64"))


def write_nested_changes(iceberg: Iceberg, change: Callable[[UpdateSchema, str], UpdateSchema]) -> None:
    """Changes a struct, and those in a list and in a map."""
    point = {"x": 1, "y": 2, "z": 3}
    kind = pyarrow.struct([(name, "int32") for name in point])
    columns = {
        "one": pyarrow.array([point, None], kind),
        "many": pyarrow.array([[], [point, None]], pyarrow.list_(kind)),
        "named": pyarrow.array([[("a", point)], None], pyarrow.map_(pyarrow.string(), kind)),
    }
    table = iceberg.create(pyarrow.table({"id": [1, 2]} | columns))
    for path in ("one", "many.element", "named.value"):
        change(table.update_schema(), path).commit()


def write_imported_times(iceberg: Iceberg, unit: str, **options: Any) -> None:
    """The file has another unit than the table's microseconds."""
    table = iceberg.create(VISITS.slice(0, 0))
    rows = VISITS.set_column(1, "seen", VISITS["seen"].cast(pyarrow.timestamp(unit)))
    commit_file(table, "imported.parquet", to_parquet(rows, store_schema=False, **options), rows.num_rows)


def write_imported(iceberg: Iceberg) -> None:
    """A file without field ids, whose columns are found by the table's name mapping."""
    table = iceberg.create(generate_sales(0, 0))
    path = f"{table.location()}/data/imported.parquet"
    with table.io.new_output(path).create() as file:
        file.write(to_parquet(generate_sales(0, 6).select(["amount", "id", "region"])))
    table.add_files([path])
    rename_column(table)


def write_migrated(iceberg: Iceberg) -> None:
    """As after a migration from Hive: only the manifest has the values of the partition's column."""
    table = iceberg.create(generate_sales(0, 0), region="identity")
    commit_file(table, "region=west/0.parquet", to_parquet(generate_sales(0, 6).drop("region")), 6, "west")


def write_nested_key(iceberg: Iceberg, *stored: str) -> None:
    """The table is partitioned by a field of a struct. Its imported file has only the fields that are `stored`."""
    place = {"town": "Graz", "zip": 8010}
    rows = pyarrow.table({"id": [1], "place": [place]})
    table = iceberg.create(rows.slice(0, 0), 2, **{"place.town": "identity"})
    rows = rows.set_column(1, "place", pyarrow.array([{name: place[name] for name in stored}]))
    commit_file(table, "0.parquet", to_parquet(rows), 1, "Graz")


def write_dropped_partition(iceberg: Iceberg, transform: str) -> None:
    """The first files are partitioned by a column that no longer exists."""
    table = iceberg.create(generate_sales(0, 6), amount=transform)
    table.update_spec().remove_field(table.spec().fields[0].name).commit()
    table.update_schema().delete_column("amount").commit()


def write_branch(iceberg: Iceberg) -> None:
    """The newest snapshot is not the current one."""
    table = iceberg.create(generate_sales(0, 6))
    table.manage_snapshots().create_branch(table.snapshots()[0].snapshot_id, "draft").commit()
    table.append(generate_sales(6, 9), branch="draft")


def write_own_types(iceberg: Iceberg) -> None:
    columns = {
        "id": [1, 2],
        "clock": [time(12, 1, 2, 345678), None],
        "fixed": pyarrow.array([b"abc", None], pyarrow.binary(3)),
    }
    iceberg.create(pyarrow.table(columns))


UUID = uuid.UUID("00000000-0000-4000-8000-000000000001")
UUIDS = pyarrow.table({"id": [1, 2], "u": pyarrow.array([UUID.bytes, None], pyarrow.uuid())})

NESTED_CHANGES: dict[str, Callable[[UpdateSchema, str], UpdateSchema]] = {
    "added": lambda schema, path: schema.add_column((*path.split("."), "w"), LongType()),
    "renamed": lambda schema, path: schema.rename_column(f"{path}.x", "v"),
    "dropped": lambda schema, path: schema.delete_column(f"{path}.x"),
    "moved": lambda schema, path: schema.move_first(f"{path}.z"),
    "widened": lambda schema, path: schema.update_column(f"{path}.y", LongType()),
    "swapped": lambda schema, path: schema.rename_column(f"{path}.x", "y").rename_column(f"{path}.y", "x"),
    "readded": lambda schema, path: schema.delete_column(f"{path}.z").add_column(
        (*path.split("."), "z"), IntegerType()
    ),
}

TABLES: dict[str, Callable[[Iceberg], object]] = {
    "deleted": write_deleted,
    "version_1": lambda table: write_deleted(table, 1),
    "by_polars": write_with_polars,
    "empty": lambda table: table.create(generate_sales(0, 0)),
    "types": lambda table: table.create(TYPES),
    "own_types": write_own_types,
    "nested": lambda table: table.create(NESTED),
    "odd_partitions": lambda table: table.create(ODD, region="identity"),
    "typed_partitions": lambda table: table.create(TYPES, flag="identity", price="identity", day="identity"),
    "by_day": lambda table: table.create(VISITS, seen="day"),
    "by_month_and_bucket": lambda table: table.create(VISITS, seen="month", id="bucket[3]"),
    "by_hour_and_prefix": lambda table: table.create(VISITS, seen="hour", town="truncate[3]"),
    "swapped": write_swapped,
    "imported": write_imported,
    "imported_int96": lambda table: write_imported_times(table, "us", use_deprecated_int96_timestamps=True),
    "widened": write_widened,
    "widened_key": lambda table: write_widened(table, amount="identity"),
    "widened_prefix": lambda table: write_widened(table, amount="truncate[20]"),
    "widened_fractions": write_widened_fractions,
    "migrated": write_migrated,
    "dropped_partition": lambda table: write_dropped_partition(table, "identity"),
    "dropped_bucket": lambda table: write_dropped_partition(table, "bucket[4]"),
    "branch": write_branch,
    "position_deletes": write_position_deletes,
    **{f"nested_{name}": partial(write_nested_changes, change=change) for name, change in NESTED_CHANGES.items()},
}

# Each of these has a test of its own.
OTHER_TABLES: dict[str, Callable[[Iceberg], object]] = {
    "history": lambda table: table.create(generate_sales(0, 6), region="identity"),
    "uuids": lambda table: table.create(UUIDS),
    "equal": lambda table: table.create(generate_sales(0, 9)),
    "parted_equal": lambda table: table.create(generate_sales(0, 9), region="identity"),
    "migrated_equal": write_migrated,
    "widened_equal": write_widened,
    "uuids_equal": lambda table: table.create(UUIDS),
    "dropped_equal": lambda table: table.create(generate_sales(0, 6)),
    "nanoseconds": lambda table: write_imported_times(table, "ns"),
    "stored_key": lambda table: write_nested_key(table, "town", "zip"),
    "absent_key": lambda table: write_nested_key(table, "zip"),
    "without_ids": lambda table: commit_file(table.create(NESTED.slice(0, 0)), "a.parquet", to_parquet(NESTED), 3),
}

# Conditions that could skip a file or a row by mistake. `pyiceberg` evaluates the same text.
CONDITIONS = [
    ("odd_partitions", "region IS NULL"),
    ("odd_partitions", "region IN ('a/b', 'a%20b', 'null')"),
    ("typed_partitions", "day < '1970-01-01' AND price = 1.25"),
    ("by_day", "seen < '1970-01-01T00:30:00'"),
    ("by_month_and_bucket", "id IN (2, 4) OR seen > '1970-06-01T00:00:00'"),
    ("by_month_and_bucket", "id > 3"),
    ("by_hour_and_prefix", "town > 'Malm'"),
    ("by_hour_and_prefix", "town LIKE 'Gra%'"),
    ("swapped", "note = 'north'"),
    ("imported", "total >= 30"),
    ("imported_int96", "seen > '1970-01-01T00:30:00'"),
    ("widened", "amount < 5000000000"),
    ("widened", "amount > -5000000000 AND note IS NULL"),
    ("widened", "amount IN (10, 1099511627776)"),
    ("migrated", "region = 'west' AND id > 2"),
    ("position_deletes", "(id >= 3998 AND id <= 4002) OR id > 9996"),
]
