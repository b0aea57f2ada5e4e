"""Writes lake tables with deleted rows, for `greylag bench peers` and for the tests of lakes.

`deltalake` and `pyiceberg` delete by rewriting files, so deletion vectors and delete files are committed as the two
specifications describe them. The arguments are a Parquet file with the rows, and the folder for the tables.
"""

import io
import json
import struct
import sys
import uuid
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import deltalake
import pyarrow  # type: ignore[import-untyped]
import pyarrow.parquet  # type: ignore[import-untyped]
from pyiceberg.catalog.memory import InMemoryCatalog
from pyiceberg.io.pyarrow import schema_to_pyarrow
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat, ManifestContent, ManifestWriter, ManifestWriterV2
from pyiceberg.partitioning import PartitionSpec
from pyiceberg.table import Table
from pyiceberg.table.snapshots import Operation
from pyiceberg.table.update.snapshot import _FastAppendFiles
from pyiceberg.typedef import Record
from pyroaring import BitMap

Action = dict[str, Any]

FILES = 30
# The rows of orders whose key is a multiple of this are deleted or upserted.
CHANGED_EVERY = 10
UPSERTS = 10
DELETION_VECTOR_MAGIC = 1681511377
# In Z85, twenty zeros are the UUID in this name.
VECTOR_FILE = f"deletion_vector_{uuid.UUID(int=0)}.bin"
# The field ids that Iceberg reserves for files of position deletes.
DELETES_SCHEMA = pyarrow.schema(
    [
        pyarrow.field("file_path", "string", False, {"PARQUET:field_id": "2147483546"}),
        pyarrow.field("pos", "int64", False, {"PARQUET:field_id": "2147483545"}),
    ]
)


def encode_vector(added: Action, positions: Iterable[int], folder: str) -> tuple[bytes, list[Action]]:
    """Returns the content of `VECTOR_FILE` in `folder`, and the actions that give it to the file of `added`."""
    deleted = BitMap(positions)
    vector = struct.pack("<iqi", DELETION_VECTOR_MAGIC, 1, 0) + deleted.serialize()
    content = b"\x01" + struct.pack(">i", len(vector)) + vector + struct.pack(">I", zlib.crc32(vector))
    where = {"storageType": "u", "pathOrInlineDv": folder + "0" * 20, "offset": 1}
    removed = {key: added[key] for key in ("path", "deletionVector") if added.get(key)}
    changed = added | {"deletionVector": where | {"sizeInBytes": len(vector), "cardinality": len(deleted)}}
    return content, [{"remove": removed | {"dataChange": True, "deletionTimestamp": 0}}, {"add": changed}]


class DeleteManifestWriter(ManifestWriterV2):
    def content(self) -> ManifestContent:
        return ManifestContent.DELETES

    @property
    def _meta(self) -> dict[str, str]:
        return super()._meta | {"content": "deletes"}


class AppendDeletes(_FastAppendFiles):
    def new_manifest_writer(self, spec: PartitionSpec) -> ManifestWriter:
        return DeleteManifestWriter(spec, self.schema(), self.new_manifest_output(), self.snapshot_id, "deflate")


def commit_deletes(table: Table, kind: DataFileContent, rows: pyarrow.Table, *partition: Any, **facts: Any) -> None:
    content = io.BytesIO()
    pyarrow.parquet.write_table(rows, content)
    path = f"{table.location()}/data/deletes-{uuid.uuid4()}.parquet"
    with table.io.new_output(path).create() as file:
        file.write(content.getvalue())
    facts |= {"record_count": rows.num_rows, "file_size_in_bytes": content.tell(), "partition": Record(*partition)}
    deletes = DataFile.from_args(content=kind, file_path=path, file_format=FileFormat.PARQUET, **facts)
    deletes.spec_id = table.spec().spec_id
    with table.transaction() as transaction, AppendDeletes(Operation.DELETE, transaction, table.io) as snapshot:
        snapshot.append_data_file(deletes)


def delete_equal(table: Table, *partition: Any, **values: list[Any]) -> None:
    """Commits equality deletes, as Flink does. `pyiceberg` cannot read the table afterwards."""
    columns = table.schema().select(*values)
    rows = pyarrow.table(values).select(columns.column_names).cast(schema_to_pyarrow(columns))
    ids = [field.field_id for field in columns.fields]
    commit_deletes(table, DataFileContent.EQUALITY_DELETES, rows, *partition, equality_ids=ids)


def list_changed(rows: pyarrow.Table) -> list[int]:
    return [at for at, key in enumerate(rows["l_orderkey"].to_pylist()) if key % CHANGED_EVERY == 0]


def write_delta(folder: Path, parts: list[pyarrow.Table]) -> None:
    for part in parts:
        deltalake.write_deltalake(folder, part, mode="append", configuration={"delta.enableDeletionVectors": "true"})


def add_vectors(folder: Path) -> None:
    commits = sorted(folder.glob("_delta_log/*.json"))
    actions = [json.loads(line) for commit in commits for line in commit.read_text().splitlines()]
    lines = []
    for number, added in enumerate(action["add"] for action in actions if "add" in action):
        keys = pyarrow.parquet.read_table(folder / added["path"], columns=["l_orderkey"])
        content, changes = encode_vector(added, list_changed(keys), f"v{number}")
        (folder / f"v{number}").mkdir()
        (folder / f"v{number}" / VECTOR_FILE).write_bytes(content)
        lines += [json.dumps(change) + "\n" for change in changes]
    (folder / f"_delta_log/{len(commits):020}.json").write_text("".join(lines))


def write_iceberg(folder: Path, parts: list[pyarrow.Table]) -> Table:
    catalog = InMemoryCatalog("bench", warehouse=str(folder))
    catalog.create_namespace("main")
    table = catalog.create_table("main.lineitem", parts[0].schema, location=str(folder))
    for part in parts:
        table.append(part)
    return table


def add_position_deletes(table: Table) -> None:
    for path in [task.file.file_path for task in table.scan().plan_files()]:
        positions = list_changed(pyarrow.parquet.read_table(path, columns=["l_orderkey"]))
        if positions:
            rows = pyarrow.table([[path] * len(positions), positions], DELETES_SCHEMA)
            # Iceberg's writers name the only data file in the bounds of `file_path`.
            bounds = {int(DELETES_SCHEMA[0].metadata[b"PARQUET:field_id"]): path.encode()}
            commit_deletes(table, DataFileContent.POSITION_DELETES, rows, lower_bounds=bounds, upper_bounds=bounds)


def add_upserts(table: Table, rows: pyarrow.Table) -> None:
    """Each commit replaces rows of all files with equal ones."""
    changed = list_changed(rows)
    for commit in range(UPSERTS):
        again = rows.take(changed[commit::UPSERTS])
        delete_equal(table, l_orderkey=again["l_orderkey"], l_linenumber=again["l_linenumber"])
        table.append(again)


def write_tables(rows: pyarrow.Table, folder: Path) -> None:
    parts = [rows[len(rows) * at // FILES : len(rows) * (at + 1) // FILES] for at in range(FILES)]
    write_delta(folder / "delta/lineitem", parts)
    write_delta(folder / "vectors/lineitem", parts)
    add_vectors(folder / "vectors/lineitem")
    write_iceberg(folder / "iceberg/lineitem", parts)
    add_position_deletes(write_iceberg(folder / "positions/lineitem", parts))
    add_upserts(write_iceberg(folder / "upserts/lineitem", parts), rows)


if __name__ == "__main__":
    write_tables(pyarrow.parquet.read_table(sys.argv[1]), Path(sys.argv[2]))
