"""One random table with a random history, as plain Parquet, as Delta and as Iceberg. A list of rows is the judge."""

import json
import operator
import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import deltalake
import pyarrow
import pytest
from pyiceberg.io.pyarrow import _ConvertToIcebergWithoutIDs, visit_pyarrow
from pyiceberg.manifest import DataFileContent

from comparison import assert_same_table
from delta_tables import COLUMN_MAPPING, Delta, delete_positions
from iceberg_tables import NAMESPACE, Iceberg, create_catalog
from lake_tables import DELETES_SCHEMA, commit_deletes, delete_equal
from writers import to_parquet

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
TEXTS = ["", "a", "A", "it's", "Malmö", "🦆", "x" * 40 + "a", "x" * 40 + "b"]
# Each type has a function that makes a value of a whole number. Neighbouring numbers give values in the same order.
KINDS = {
    pyarrow.int32(): lambda n: n,
    pyarrow.int64(): lambda n: n * 2**40,
    pyarrow.float64(): lambda n: n / 4,
    pyarrow.decimal128(20, 3): lambda n: Decimal(n * 10**14 + 1).scaleb(-3),
    pyarrow.string(): lambda n: TEXTS[n % len(TEXTS)],
    pyarrow.bool_(): lambda n: n > 0,
    pyarrow.date32(): lambda n: date(1970, 1, 1) + timedelta(days=n * 500),
    pyarrow.timestamp("us", "UTC"): lambda n: EPOCH + timedelta(microseconds=n * 333),
}
COMPARISONS = {"=": operator.eq, "<>": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt}


class History:
    """Each step changes the list of rows and the two lake tables alike."""

    def __init__(self, disk, seed):
        self.random, self.disk, self.folder = random.Random(seed), disk, f"random/{seed}"
        self.types = {"id": pyarrow.int64()} | {f"c{number}": kind for number, kind in enumerate(KINDS)}
        self.names = len(self.types)
        self.rows = []
        # Each file has the ids of its rows in their order, and its name in both lakes.
        self.files = []
        self.delta = Delta(disk, f"{self.folder}/by_delta")
        self.delta.write(self.to_table([]), configuration={COLUMN_MAPPING: "name"})
        self.metadata = self.delta.find_first_action("metaData")
        self.fields = json.loads(self.metadata["schemaString"])["fields"]
        features = ["columnMapping", "deletionVectors"]
        protocol = {
            "minReaderVersion": 3,
            "minWriterVersion": 7,
            "readerFeatures": features,
            "writerFeatures": features,
        }
        self.delta.commit({"protocol": protocol})
        self.iceberg = Iceberg(create_catalog(disk, self.folder), "by_iceberg").create(self.to_table([]))

    def to_table(self, rows):
        return pyarrow.Table.from_pylist(rows, pyarrow.schema(self.types))

    def choose_column(self):
        return self.random.choice(list(self.types)[1:])

    def take_name(self):
        self.names += 1
        return f"c{self.names}"

    def append(self):
        """The values of one file are close together, so that conditions skip files."""
        first, middle = sum(len(file["ids"]) for file in self.files), self.random.randint(-30, 30)
        ids = range(first, first + self.random.choice([1, 20, 300]))
        nulls = {name: self.random.choice([0, 0, 0.3, 1]) for name in self.types}

        def draw(name):
            value = KINDS[self.types[name]](middle + self.random.randint(0, 5))
            return None if self.random.random() < nulls[name] else value

        rows = [{name: draw(name) for name in self.types} | {"id": number} for number in ids]
        self.delta.write(self.to_table(rows), writer_properties=deltalake.WriterProperties(max_row_group_size=64))
        self.iceberg.append(self.to_table(rows))
        manifest = self.iceberg.current_snapshot().manifests(self.iceberg.io)[0]
        (entry,) = manifest.fetch_manifest_entry(self.iceberg.io)
        added = self.delta.find_first_action("add", self.delta.open().version())
        self.files.append({"ids": ids, "delta": added, "iceberg": entry.data_file.file_path})
        self.rows += rows

    def remove(self, is_deleted):
        """Deletes rows from the list and from Delta, and returns their ids."""
        deleted = {row["id"] for row in self.rows if is_deleted(row)}
        self.rows = [row for row in self.rows if row["id"] not in deleted]
        kept = {row["id"] for row in self.rows}
        for file in self.files:
            if deleted.intersection(file["ids"]):
                positions = [at for at, number in enumerate(file["ids"]) if number not in kept]
                file["delta"] = delete_positions(self.delta, file["delta"], positions)
        return deleted

    def delete_by_position(self):
        share = self.random.choice([0.05, 0.5])
        deleted = self.remove(lambda _: self.random.random() < share)
        places = [(file["iceberg"], at) for file in self.files for at, n in enumerate(file["ids"]) if n in deleted]
        if places:
            rows = pyarrow.table(list(zip(*sorted(places), strict=True)), DELETES_SCHEMA)
            commit_deletes(self.iceberg, DataFileContent.POSITION_DELETES, rows)

    def delete_by_equality(self):
        """Iceberg allows no doubles in equality deletes."""
        allowed = [name for name, kind in self.types.items() if kind != pyarrow.float64()]
        names = self.random.sample(allowed, min(2, len(allowed)))[: self.random.randint(1, 2)]
        chosen = self.random.sample(self.rows, min(2, len(self.rows)))
        if chosen:
            keys = {tuple(row[name] for name in names) for row in chosen}
            self.remove(lambda row: tuple(row[name] for name in names) in keys)
            delete_equal(self.iceberg, **{name: self.to_table(chosen)[name] for name in names})

    def commit_fields(self):
        self.metadata["configuration"]["delta.columnMapping.maxColumnId"] = str(self.names)
        schema = json.dumps({"type": "struct", "fields": self.fields})
        self.delta.commit({"metaData": self.metadata | {"schemaString": schema}})

    def add_column(self):
        name, kind = self.take_name(), self.random.choice(list(KINDS))
        self.types[name] = kind
        self.rows = [row | {name: None} for row in self.rows]
        self.iceberg.update_schema().add_column(name, visit_pyarrow(kind, _ConvertToIcebergWithoutIDs())).commit()
        (field,) = json.loads(deltalake.Schema.from_arrow(pyarrow.schema({name: kind})).to_json())["fields"]
        mapping = {"delta.columnMapping.id": self.names, "delta.columnMapping.physicalName": f"col-{name}"}
        self.fields.append(field | {"metadata": mapping})
        self.commit_fields()

    def rename_column(self):
        old, new = self.choose_column(), self.take_name()

        def rename(named):
            return {new if name == old else name: value for name, value in named.items()}

        self.types, self.rows = rename(self.types), [rename(row) for row in self.rows]
        self.iceberg.update_schema().rename_column(old, new).commit()
        next(field for field in self.fields if field["name"] == old)["name"] = new
        self.commit_fields()

    def drop_column(self):
        name = self.choose_column()
        for named in [self.types, *self.rows]:
            del named[name]
        self.iceberg.update_schema().delete_column(name).commit()
        self.fields = [field for field in self.fields if field["name"] != name]
        self.commit_fields()

    def play(self):
        changes = [self.add_column, self.rename_column, self.drop_column]
        steps = [*changes, *[self.append] * 3, *[self.delete_by_position, self.delete_by_equality] * 2]
        for step in [self.append, self.append, *self.random.sample(steps, len(steps)), self.append]:
            step()
        self.disk.put(self.folder, {"plain.parquet": to_parquet(self.to_table(self.rows), row_group_size=64)})

    def draw_condition(self):
        """Returns the text of a condition, and the ids of the rows that meet it."""
        name, (sign, holds) = self.random.choice(list(self.types)), self.random.choice(list(COMPARISONS.items()))
        value = self.random.choice(self.rows)[name]
        if value is None:
            return f"{name} IS NULL", [row["id"] for row in self.rows if row[name] is None]
        text = str(value).replace("'", "''")
        ids = [row["id"] for row in self.rows if row[name] is not None and holds(row[name], value)]
        return f"{name} {sign} '{text}'", ids


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 40))])
def test_all_formats_give_the_same_rows(mesh, disk, seed):
    history = History(disk, seed)
    history.play()
    tables = ["same.main.plain", "same.main.by_delta", f"same.{NAMESPACE}.by_iceberg"]
    with mesh.declare(disk.source("same", "files", history.folder)):
        for table in tables:
            assert_same_table(mesh, table, history.to_table(history.rows))
        for _ in range(15):
            condition, ids = history.draw_condition()
            for table in tables:
                assert mesh.column(f"SELECT id FROM {table} WHERE {condition} ORDER BY id") == ids, (table, condition)
