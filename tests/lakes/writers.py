"""The bytes of files, as the real libraries write them."""

import csv
import io
import json
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import duckdb
import openpyxl
import pyarrow
import pyarrow.dataset
import pyarrow.parquet

Files = dict[str, bytes]


def capture(write: Callable[[io.BytesIO], object]) -> bytes:
    buffer = io.BytesIO()
    write(buffer)
    return buffer.getvalue()


def capture_folder(write: Callable[[str], object]) -> Files:
    """The files that `write` puts into an empty folder, by names that begin with `/`."""
    with tempfile.TemporaryDirectory() as folder:
        write(folder)
        return {str(file)[len(folder) :]: file.read_bytes() for file in Path(folder).rglob("*") if file.is_file()}


def to_lines(table: pyarrow.Table) -> list[Sequence[Any]]:
    return [table.column_names, *(list(row.values()) for row in table.to_pylist())]


def to_csv(table: pyarrow.Table, encoding: str = "utf-8", **dialect: Any) -> bytes:
    text = io.StringIO()
    csv.writer(text, **dialect).writerows(to_lines(table))
    return text.getvalue().encode(encoding)


def column_to_csv(name: str, values: Sequence[object], **dialect: Any) -> bytes:
    """A column `id` from 1, and the column `name`."""
    return to_csv(pyarrow.table({"id": range(1, len(values) + 1), name: values}), **dialect)


def to_ndjson(rows: Iterable[Mapping[str, object]]) -> bytes:
    return "".join(json.dumps(row) + "\n" for row in rows).encode()


def to_parquet(table: pyarrow.Table | Mapping[str, object], **options: Any) -> bytes:
    return capture(lambda file: pyarrow.parquet.write_table(pyarrow.table(table), file, **options))


def to_hive(table: pyarrow.Table, *keys: str, format: str = "parquet") -> Files:
    options = {"format": format, "partitioning": keys, "partitioning_flavor": "hive"}
    return capture_folder(lambda folder: pyarrow.dataset.write_dataset(table, folder, **options))


def to_zstd(content: bytes) -> bytes:
    return bytes(pyarrow.compress(content, "zstd", asbytes=True))


def to_xlsx(sheets: Mapping[str, Iterable[Sequence[Any]]], epoch_1904: bool = False) -> bytes:
    workbook = openpyxl.Workbook()
    workbook.remove(workbook.active)
    if epoch_1904:
        workbook.epoch = openpyxl.utils.datetime.CALENDAR_MAC_1904
    for name, lines in sheets.items():
        sheet = workbook.create_sheet(name)
        for line in lines:
            sheet.append(line)
    return capture(workbook.save)


def copy_from_duckdb(select: str, options: str) -> Files:
    """The files of `COPY (select) TO 'out' (options)`, by their names after `out`."""
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as database:
        files = capture_folder(lambda folder: database.execute(f"COPY ({select}) TO '{folder}/out' ({options})"))
    return {name.removeprefix("/out"): content for name, content in files.items()}
