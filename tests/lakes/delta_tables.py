"""Delta tables with histories, written by `deltalake` and polars.

What these cannot write (deletion vectors, renamed and dropped columns) is committed as Delta's protocol describes it.
The expected rows are always those that `deltalake` reads.
"""

import json
import uuid
from collections.abc import Callable, Iterable
from typing import Any

import deltalake
import polars
import pyarrow

from lake_tables import VECTOR_FILE, encode_vector
from places import Place
from samples import NESTED, ODD, TYPES, add_notes, generate_sales
from writers import to_parquet

COLUMN_MAPPING = "delta.columnMapping.mode"
WITH_VECTORS = {"delta.enableDeletionVectors": "true"}


class Delta:
    """A table in `folder` of a place. It need not exist yet."""

    def __init__(self, place: Place, folder: str) -> None:
        self.place, self.folder, self.url = place, folder, place.locate(folder)

    def open(self) -> deltalake.DeltaTable:
        return deltalake.DeltaTable(self.url, storage_options=self.place.delta_options)

    def read(self, condition: str | None = None) -> pyarrow.Table:
        table = self.open()
        return pyarrow.table(table.scan(predicate=condition)).select([field.name for field in table.schema().fields])

    def write(self, rows: pyarrow.Table, mode: Any = "append", **options: Any) -> None:
        deltalake.write_deltalake(self.url, rows, mode=mode, storage_options=self.place.delta_options, **options)

    def find_first_action(self, kind: str, version: int = 0) -> Any:
        lines = self.place.get(f"{self.folder}/_delta_log/{version:020}.json").splitlines()
        return next(action[kind] for action in map(json.loads, lines) if kind in action)

    def commit(self, *actions: dict[str, Any]) -> None:
        content = "".join(json.dumps(action) + "\n" for action in actions).encode()
        self.place.put(self.folder, {f"_delta_log/{self.open().version() + 1:020}.json": content})


def append(table: Delta, **options: Any) -> None:
    table.write(generate_sales(0, 6), **options)
    table.write(generate_sales(6, 12))


def update(table: Delta) -> None:
    table.open().update({"amount": "amount + 1"}, predicate="id % 2 = 0")


def delete(table: Delta) -> None:
    table.open().delete("id IN (1, 7) OR region IS NULL")


def merge(table: Delta) -> None:
    merger = table.open().merge(generate_sales(10, 15), "t.id = s.id", source_alias="s", target_alias="t")
    merger.when_matched_update({"amount": "-1"}).when_not_matched_insert_all().execute()


def compact(table: Delta) -> None:
    table.write(generate_sales(15, 18))
    assert table.open().optimize.compact()["numFilesRemoved"] > 0


def checkpoint(table: Delta) -> None:
    """Afterwards, the earlier commits are only in the checkpoint."""
    table.open().alter.set_table_properties({"delta.logRetentionDuration": "interval 0 seconds"})
    table.open().create_checkpoint()
    table.open().cleanup_metadata()
    table.write(generate_sales(18, 21))


def vacuum(table: Delta) -> None:
    assert table.open().vacuum(retention_hours=0, dry_run=False, enforce_retention_duration=False)


def overwrite_partition(table: Delta) -> None:
    table.write(generate_sales(21, 22), "overwrite", predicate="region = 'north'")


def add_column(table: Delta) -> None:
    table.write(add_notes(generate_sales(22, 25)), schema_mode="merge")


def overwrite(table: Delta) -> None:
    table.write(add_notes(generate_sales(30, 33)), "overwrite")


def restore(table: Delta) -> None:
    table.open().restore(table.open().version() - 1)


def replace_schema(table: Delta) -> None:
    table.write(pyarrow.table({"id": [1], "region": ["west"], "amount": [0.5]}), "overwrite", schema_mode="overwrite")


def delete_all(table: Delta) -> None:
    table.open().delete()


# Steps that follow each other on one table.
HISTORY = (
    update,
    delete,
    merge,
    compact,
    checkpoint,
    vacuum,
    overwrite_partition,
    add_column,
    overwrite,
    restore,
    replace_schema,
    delete_all,
)


def write_deleted(table: Delta) -> None:
    append(table)
    update(table)
    delete(table)


def write_with_polars(table: Delta) -> None:
    for start in (0, 6):
        rows = polars.DataFrame(generate_sales(start, start + 6))
        rows.write_delta(table.url, mode="append", storage_options=table.place.delta_options)


def write_empty(table: Delta) -> None:
    deltalake.DeltaTable.create(table.url, generate_sales(0, 0).schema, storage_options=table.place.delta_options)


def write_mapped(table: Delta, mode: str) -> None:
    append(table, partition_by="region", configuration={COLUMN_MAPPING: mode})
    delete(table)


def write_added_field(table: Delta) -> None:
    for number, point in enumerate([{"x": 1, "y": 2}, {"y": 3, "z": 4, "x": 5}]):
        rows = pyarrow.table({"id": [number], "one": [point], "many": [[point]]})
        table.write(rows, schema_mode="merge")


def write_renamed(table: Delta) -> None:
    """`amount` becomes `total`. `note` is dropped, and a new column of that name must not show its values."""
    table.write(add_notes(generate_sales(0, 6)), configuration={COLUMN_MAPPING: "name"})
    metadata = table.find_first_action("metaData")
    schema = json.loads(metadata["schemaString"])
    _, _, amount, note = schema["fields"]
    amount["name"] = "total"
    note["metadata"] = {"delta.columnMapping.id": 5, "delta.columnMapping.physicalName": "col-new"}
    metadata["configuration"]["delta.columnMapping.maxColumnId"] = "5"
    table.commit({"metaData": metadata | {"schemaString": json.dumps(schema)}})


def delete_positions(table: Delta, added: dict[str, Any], positions: Iterable[int], prefix: str = "") -> dict[str, Any]:
    """Gives the file of an action a new deletion vector, and returns the file's new action."""
    folder = f"v{table.open().version()}"
    content, actions = encode_vector(added, positions, prefix or folder)
    table.place.put(table.folder, {f"{folder}/{VECTOR_FILE}": content})
    table.commit(*actions)
    return dict(actions[-1]["add"])


def commit_file(table: Delta, name: str, content: bytes, rows: int) -> dict[str, Any]:
    """Adds a Parquet file of another writer, and returns its action."""
    table.place.put(table.folder, {name: content})
    added = {"path": name, "partitionValues": {}, "size": len(content), "modificationTime": 0, "dataChange": True}
    added["stats"] = json.dumps({"numRecords": rows})
    table.commit({"add": added})
    return added


def write_deletion_vector(table: Delta, prefix: str = "") -> None:
    """Deletes rows of several row groups and batches of one file. A second file has no vector."""
    properties = deltalake.WriterProperties(max_row_group_size=4000)
    table.write(generate_sales(0, 10_000), configuration=WITH_VECTORS, writer_properties=properties)
    positions = [0, 3, 3999, 4000, 8192, 9998]
    delete_positions(table, table.find_first_action("add"), positions, prefix)
    if not prefix:
        table.write(generate_sales(10_000, 10_003))
        assert table.read().num_rows == 10_003 - len(positions)


def write_unknown_feature(table: Delta, feature: str) -> None:
    table.write(generate_sales(0, 6))
    features = {"readerFeatures": [feature], "writerFeatures": [feature]}
    table.commit({"protocol": {"minReaderVersion": 3, "minWriterVersion": 7} | features})


def write_widened(table: Delta, rows: pyarrow.Table, **types: str) -> None:
    """Changes the types of columns, and leaves the files as they are. `deltalake` cannot read the table afterwards."""
    table.write(rows)
    metadata = table.find_first_action("metaData")
    schema = json.loads(metadata["schemaString"])
    for field in schema["fields"]:
        if wider := types.get(field["name"]):
            field["metadata"] = {"delta.typeChanges": [{"fromType": field["type"], "toType": wider}]}
            field["type"] = wider
    names = ["typeWidening", "timestampNtz"]
    protocol = {"minReaderVersion": 3, "minWriterVersion": 7, "readerFeatures": names, "writerFeatures": names}
    metadata["configuration"]["delta.enableTypeWidening"] = "true"
    table.commit({"protocol": protocol}, {"metaData": metadata | {"schemaString": json.dumps(schema)}})


def write_sidecar(table: Delta, prefix: str = "", suffix: str = "") -> None:
    """A checkpoint of version 2, whose only data file is listed in a sidecar. The log has its name between these texts."""
    table.write(generate_sales(0, 6))
    added = {key: table.find_first_action("add")[key] for key in ("path", "size", "modificationTime", "dataChange")}
    texts = pyarrow.map_(pyarrow.string(), pyarrow.string())
    kind = pyarrow.struct([*pyarrow.array([added]).type, ("partitionValues", texts)])
    sidecar = to_parquet({"add": pyarrow.array([added | {"partitionValues": []}], kind)})
    features = {"readerFeatures": ["v2Checkpoint"], "writerFeatures": ["v2Checkpoint"]}
    protocol = {"protocol": {"minReaderVersion": 3, "minWriterVersion": 7} | features}
    named = {"path": f"{prefix}files.parquet{suffix}", "sizeInBytes": len(sidecar), "modificationTime": 0}
    metadata = {"metaData": table.find_first_action("metaData")}
    actions = [{"checkpointMetadata": {"version": 1}}, protocol, metadata, {"sidecar": named}]
    table.commit(protocol)
    checkpoint = "".join(json.dumps(action) + "\n" for action in actions).encode()
    files = {"_sidecars/files.parquet": sidecar, f"{1:020}.checkpoint.{uuid.uuid4()}.json": checkpoint}
    table.place.put(f"{table.folder}/_delta_log", files)


TABLES: dict[str, Callable[[Delta], None]] = {
    "deleted": write_deleted,
    "by_polars": write_with_polars,
    "empty": write_empty,
    "types": lambda table: table.write(TYPES),
    "nested": lambda table: table.write(NESTED),
    "added_field": write_added_field,
    "odd_partitions": lambda table: table.write(ODD, partition_by="region"),
    "typed_partitions": lambda table: table.write(TYPES, partition_by=["flag", "small", "day", "local", "instant"]),
    "mapped_by_name": lambda table: write_mapped(table, "name"),
    "mapped_by_id": lambda table: write_mapped(table, "id"),
    "renamed": write_renamed,
    "deletion_vector": write_deletion_vector,
    "sidecar": write_sidecar,
}

# Conditions that could skip a file or a row by mistake. `deltalake` evaluates the same text.
CONDITIONS = [
    ("odd_partitions", "region IS NULL"),
    ("odd_partitions", "region IN ('a/b', 'a%20b', 'null')"),
    ("odd_partitions", "region <> 'x y' OR id = 1"),
    ("typed_partitions", "day < '1970-01-01' AND flag"),
    # Statistics of timestamps are cut to milliseconds.
    ("types", "local > '2024-02-29 12:30:15.123'"),
    ("mapped_by_name", "region = 'south' AND amount > 40"),
    ("renamed", "total >= 30 AND note IS NULL"),
    ("deletion_vector", "id BETWEEN 3998 AND 4002 OR id > 9996"),
]
