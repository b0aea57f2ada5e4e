"""Cases of folders as jobs leave them: many parts, partitions, parts that differ, and Parquet's types."""

import gzip
from datetime import UTC, date, datetime, time
from decimal import Decimal

import polars
import pyarrow

from cases import FIRST, LAST, SALES, SALES_ROWS, Case
from writers import capture, capture_folder, copy_from_duckdb, to_csv, to_hive, to_ndjson, to_parquet, to_zstd

TOTAL, ALL_FOUR = "SELECT count(*), sum(amount) FROM {t}", [(4, 100)]
DUCKDB_SALES = f"SELECT * FROM (VALUES {', '.join(map(str, SALES_ROWS))}) AS sales (id, region, amount)"
REGION_LAST = [(number, amount, region) for number, region, amount in SALES_ROWS]
MOMENT = datetime(2024, 1, 5, 12, 30, 15, 123456)
LATE_IN_MARCH = datetime(2024, 3, 31, 23, 30, tzinfo=UTC)
UUID = "00000000-0000-4000-8000-000000000001"
HIVE = to_hive(SALES, "region")


def partition_by(key: str, values: list[object]) -> dict[str, bytes]:
    return to_hive(pyarrow.table({"id": range(1, len(values) + 1), key: values}), key)


def differ(column: str, first: object, last: object) -> dict[str, bytes]:
    """Two parts with two rows each, and these values in `column`."""
    return {
        "/a.parquet": to_parquet({"id": [1, 2], column: first}),
        "/b.parquet": to_parquet({"id": [3, 4], column: last}),
    }


def numbered(*values: object) -> list[tuple[object, ...]]:
    return list(enumerate(values, 1))


PARTS = [
    Case("csv_and_gz", {"/2024-01.csv.gz": gzip.compress(to_csv(FIRST)), "/2024-02.csv": to_csv(LAST)}),
    Case("csv_and_zst", {"/a.csv.zst": to_zstd(to_csv(FIRST)), "/b.csv": to_csv(LAST)}),
    Case(
        "ndjson_and_gz",
        {"/a.jsonl.gz": gzip.compress(to_ndjson(FIRST.to_pylist())), "/b.jsonl": to_ndjson(LAST.to_pylist())},
    ),
    Case("no_extension", {"/part-0.parquet": to_parquet(FIRST), "/00001_abcde": to_parquet(LAST)}, error="00001_abcde"),
    Case("upper_extension", {"/a.csv": to_csv(FIRST), "/B.CSV": to_csv(LAST)}),
    Case("two_formats", {"/a.csv": to_csv(FIRST), "/b.parquet": to_parquet(LAST)}, error="b.parquet"),
    Case("deep_folders", {"/2024/01/a.parquet": to_parquet(FIRST), "/2024/02/05/a.parquet": to_parquet(LAST)}),
    Case("odd_file_names", {"/a b+c%20.parquet": to_parquet(FIRST), "/größe #[1].parquet": to_parquet(LAST)}),
    Case(
        "spark_output",
        {
            "/part-00000.snappy.parquet": to_parquet(SALES),
            "/.part-00000.snappy.parquet.crc": b"crc",
            "/_SUCCESS": b"",
            "/_temporary/0/part-00001.snappy.parquet": to_parquet(LAST),
        },
    ),
    Case("zero_byte_csv", {"/a.csv": to_csv(SALES), "/b.csv": b""}),
    Case("zero_byte_parquet", {"/a.parquet": b"", "/b.parquet": to_parquet(SALES)}),
    Case("part_with_only_header", {"/a.csv": to_csv(SALES.slice(0, 0)), "/b.csv": to_csv(SALES)}),
    Case("part_without_rows", {"/a.parquet": to_parquet(SALES.slice(0, 0)), "/b.parquet": to_parquet(SALES)}),
    Case("ignored", {"/a.csv": to_csv(SALES), "/a.old.csv": to_csv(LAST)}, options={"ignore": "*.old.csv"}),
    Case("one_table", {"_a.csv": to_csv(FIRST), "_b.csv": to_csv(LAST)}, options={"table": "one_table"}),
]

BROKEN = [
    Case("ragged", {".csv": b"a,b\n1,2\n3,4\n5,6,7\n8,9\n"}, "SELECT * FROM {t}", None, "ragged.csv"),
    Case("same_name", {".csv": to_csv(FIRST), ".parquet": to_parquet(LAST)}, TOTAL, None, "same_name."),
    Case(
        "cut_parquet", {"/a.parquet": to_parquet(FIRST), "/b.parquet": to_parquet(LAST)[:-9]}, TOTAL, None, "b.parquet"
    ),
    Case("cut_gzip", {".csv.gz": gzip.compress(to_csv(SALES))[:-12]}, TOTAL, None, "cut_gzip.csv.gz"),
    Case("cut_zstd", {".csv.zst": to_zstd(to_csv(SALES))[:-5]}, TOTAL, None, "cut_zstd.csv.zst"),
    Case("cut_ndjson", {".jsonl": to_ndjson(SALES.to_pylist())[:-6]}, TOTAL, None, "cut_ndjson.jsonl"),
    Case("cut_array", {".json": b'[{"amount": 1}, {"amount": 2}'}, TOTAL, None, "cut_array.json"),
    Case("not_a_workbook", {".xlsx": b"PK, but no more"}, TOTAL, None, "not_a_workbook.xlsx"),
]

PARTITIONS = [
    Case("hive_pyarrow", HIVE, rows=REGION_LAST),
    Case("hive_duckdb", copy_from_duckdb(DUCKDB_SALES, "FORMAT parquet, PARTITION_BY region"), rows=REGION_LAST),
    # polars stores the partition's column in the files too.
    Case(
        "hive_polars",
        capture_folder(lambda folder: polars.DataFrame(SALES).write_parquet(folder, partition_by="region")),
        "SELECT id, region, amount FROM {t} ORDER BY id",
    ),
    Case("hive_csv", to_hive(SALES, "region", format="csv"), rows=REGION_LAST),
    Case("hive_as_path", HIVE, rows=REGION_LAST, options={"path": "/hive_as_path"}),
    Case("hive_named", HIVE, rows=REGION_LAST, options={"path": "/hive_named", "table": "hive_named"}),
    Case("hive_pattern", HIVE, rows=REGION_LAST, options={"path": "/**/*.parquet"}),
    Case("hive_filter", HIVE, "SELECT sum(amount) FROM {t} WHERE region = 'south'", [(70,)]),
    Case("hive_no_match", HIVE, "SELECT count(*) FROM {t} WHERE region = 'west'", [(0,)]),
    Case("hive_or", HIVE, "SELECT id FROM {t} WHERE region = 'south' OR amount = 10 ORDER BY 1", [(1,), (3,), (4,)]),
    Case("hive_only_key", HIVE, "SELECT region, count(*) FROM {t} GROUP BY 1 ORDER BY 1", [("north", 2), ("south", 2)]),
    Case(
        "hive_odd",
        partition_by("region", ["a/b", None, "x y", "50%", "a=b", "a+b", "Malmö"]),
        rows=numbered("a/b", None, "x y", "50%", "a=b", "a+b", "Malmö"),
    ),
    Case("hive_is_null", partition_by("region", ["a", None]), "SELECT id FROM {t} WHERE region IS NULL", [(2,)]),
    Case("hive_not", partition_by("region", ["a", None, "b"]), "SELECT id FROM {t} WHERE region <> 'a'", [(3,)]),
    Case("hive_numbers", partition_by("n", [9, 10, -1, None]), "SELECT * FROM {t} WHERE n > 9", [(2, 10)]),
    Case("hive_dates", partition_by("day", [date(2024, 1, 5), None]), rows=numbered(date(2024, 1, 5), None)),
    Case("hive_mixed", partition_by("code", ["7", "x"]), rows=numbered("7", "x")),
    Case("hive_zeros", partition_by("code", ["007", "7"]), rows=numbered("007", "7")),
    Case(
        "hive_two_keys",
        to_hive(SALES, "region", "amount"),
        "SELECT * FROM {t} WHERE region = 'north' AND amount > 10",
        [(2, "north", 20)],
    ),
]

SCHEMAS = [
    Case(
        "name_case",
        {"/a.parquet": to_parquet({"amount": [10, 20]}), "/b.parquet": to_parquet({"Amount": [30, 40]})},
        TOTAL,
        ALL_FOUR,
        "Amount",
    ),
    Case("two_writers", {"/a.parquet": to_parquet(FIRST), "/b.parquet": capture(polars.DataFrame(LAST).write_parquet)}),
    Case("int32_int64", differ("n", pyarrow.array([1, 2], "int32"), [3, 2**40]), rows=numbered(1, 2, 3, 2**40)),
    Case(
        "int32_int64_filter",
        differ("n", pyarrow.array([1, 2], "int32"), [3, 2**40]),
        f"SELECT id FROM {{t}} WHERE n IN (2, {2**40}) ORDER BY 1",
        [(2,), (4,)],
    ),
    Case(
        "milliseconds_microseconds_filter",
        differ("t", pyarrow.array([MOMENT, None], pyarrow.timestamp("ms")), [MOMENT, None]),
        f"SELECT id FROM {{t}} WHERE t < '{MOMENT}'",
        [(1,)],
    ),
    Case(
        "milliseconds_filter",
        {".parquet": to_parquet({"id": [1], "t": pyarrow.array([MOMENT], pyarrow.timestamp("ms"))})},
        f"SELECT id FROM {{t}} WHERE t < '{MOMENT}' AND t <> TIMESTAMP '{MOMENT}'",
        [(1,)],
    ),
    Case("int_double", differ("n", [1, 2], [3.5, 4.0]), rows=numbered(1, 2, 3.5, 4)),
    Case(
        "signed_unsigned",
        differ("n", [-1, 2], pyarrow.array([3, 2**64 - 1], "uint64")),
        rows=numbered(-1, 2, 3, 2**64 - 1),
        error="b.parquet",
    ),
    Case(
        "decimal_widths",
        differ("n", [Decimal("1.125"), None], [Decimal("1234567.5"), None]),
        rows=numbered(Decimal("1.125"), None, Decimal("1234567.5"), None),
    ),
    Case(
        "timestamp_units",
        differ("seen", pyarrow.array([MOMENT] * 2, "timestamp[ns]"), pyarrow.array([MOMENT] * 2, "timestamp[us]")),
        f"SELECT count(*) FROM {{t}} WHERE seen = '{MOMENT}'",
        [(4,)],
    ),
    Case("all_null_column", differ("note", [None, None], ["a", "b"]), rows=numbered(None, None, "a", "b")),
    Case(
        "dictionary_and_plain",
        differ("note", pyarrow.array(["a", "a"]).dictionary_encode(), ["a", "b"]),
        rows=numbered("a", "a", "a", "b"),
    ),
    Case(
        "struct_field_added",
        differ("s", [{"a": 1}, None], [{"a": 3, "b": 4}, None]),
        rows=numbered({"a": 1, "b": None}, None, {"a": 3, "b": 4}, None),
    ),
    Case(
        "parquet_added_column",
        {"/a.parquet": to_parquet(FIRST.drop("region")), "/b.parquet": to_parquet(LAST)},
        "SELECT sum(amount) FROM {t} WHERE region IS NULL",
        [(30,)],
    ),
    Case("csv_reordered", {"/a.csv": to_csv(FIRST), "/b.csv": to_csv(LAST.select([2, 0, 1]))}),
    Case(
        "csv_added_column",
        {"/a.csv": to_csv(FIRST.drop("region")), "/b.csv": to_csv(LAST)},
        "SELECT count(*), sum(amount), count(region) FROM {t}",
        [(4, 100, 2)],
    ),
    Case("csv_two_dialects", {"/a.csv": to_csv(FIRST), "/b.csv": to_csv(LAST, "utf-16", delimiter=";")}),
    Case("csv_int_fraction", {"/a.csv": b"id,n\n1,7\n", "/b.csv": b"id,n\n2,0.5\n"}, rows=numbered(7, 0.5)),
    Case("csv_int_text", {"/a.csv": b"id,n\n1,7\n", "/b.csv": b"id,n\n2,007\n"}, rows=numbered("7", "007")),
]

# A processor sets the sign bit of the NaN that it computes, and NumPy and pyarrow store that bit.
SIGNED_NANS = {".parquet": to_parquet({"id": [1, 2, 3, 4], "x": [-float("nan"), float("nan"), 1.0, float("inf")]})}

REQUIRED_FIELD = pyarrow.struct([pyarrow.field("b", pyarrow.int64(), nullable=False)])

PARQUET_TYPES = [
    Case(
        "field_of_null",
        {".parquet": to_parquet({"id": [1, 2, 3], "s": pyarrow.array([{"b": 5}, None, {"b": 9}], REQUIRED_FIELD)})},
        "SELECT id, s.b, (CASE WHEN id <> 3 THEN s END)['b'] FROM {t} WHERE s.b IS NULL OR s.b > 5 ORDER BY id",
        [(2, None, None), (3, 9, None)],
    ),
    Case("nan_compared", SIGNED_NANS, "SELECT id FROM {t} WHERE x < 2", [(3,)]),
    Case("nan_looked_up", SIGNED_NANS, "SELECT id FROM {t} WHERE id = 1 AND x > 2", [(1,)]),
    Case("nan_computed", SIGNED_NANS, "SELECT id FROM {t} WHERE x - x < 2", [(3,)]),
    Case("nan_sorted", SIGNED_NANS, "SELECT id FROM {t} ORDER BY x, id LIMIT 3", [(3,), (4,), (1,)]),
    Case("nan_aggregated", SIGNED_NANS, "SELECT count(DISTINCT x), min(x) FROM {t}", [(3, 1.0)]),
    Case("nan_joined", SIGNED_NANS, "SELECT count(*) FROM {t} a JOIN {t} b USING (x)", [(6,)]),
    Case("nan_ranked", SIGNED_NANS, "SELECT rank() OVER (ORDER BY x) FROM {t} ORDER BY id", [(3,), (3,), (1,), (2,)]),
    Case(
        "duckdb_interval",
        {".parquet": copy_from_duckdb("SELECT INTERVAL '14 months 3 days' AS term", "FORMAT parquet")[""]},
        "SELECT term FROM {t}",
        [(pyarrow.MonthDayNano([14, 3, 0]),)],
        "INTERVAL",
    ),
    Case(
        "duckdb_uuid",
        {".parquet": copy_from_duckdb(f"SELECT '{UUID}'::uuid AS u UNION ALL SELECT NULL", "FORMAT parquet")[""]},
        f"SELECT u::text FROM {{t}} WHERE u = '{UUID}'",
        [(UUID,)],
    ),
    Case(
        "duckdb_enum_json",
        {".parquet": copy_from_duckdb("SELECT 1 id, 'b'::enum('a', 'b') e, '[1]'::json j", "FORMAT parquet")[""]},
        rows=[(1, "b", "[1]")],
    ),
    Case(
        "times",
        {".parquet": to_parquet({"id": [1], "a": [MOMENT.replace(tzinfo=UTC)], "b": [MOMENT], "c": [time(12, 1, 2)]})},
        rows=[(1, MOMENT.replace(tzinfo=UTC), MOMENT, time(12, 1, 2))],
    ),
    Case(
        "int96",
        {".parquet": to_parquet({"seen": [datetime(9999, 12, 31)]}, use_deprecated_int96_timestamps=True)},
        "SELECT extract(year FROM seen) FROM {t}",
        [(9999,)],
    ),
    Case(
        "int96_beside_instants",
        {
            "/a.parquet": to_parquet({"seen": [MOMENT]}, use_deprecated_int96_timestamps=True, store_schema=False),
            "/b.parquet": to_parquet({"seen": [MOMENT.replace(tzinfo=UTC)]}),
        },
        "SELECT DISTINCT seen FROM {t}",
        [(MOMENT.replace(tzinfo=UTC),)],
    ),
    Case(
        "zone_of_the_writer",
        {".parquet": to_parquet({"seen": pyarrow.array([LATE_IN_MARCH], pyarrow.timestamp("us", "Europe/Rome"))})},
        "SELECT seen::date::text, extract(hour FROM seen), seen >= date '2024-04-01' FROM {t}",
        [("2024-03-31", 23, False)],
    ),
    *(Case(codec, {".parquet": to_parquet(SALES, compression=codec)}) for codec in ("gzip", "brotli", "zstd", "lz4")),
]

LAYOUTS = PARTS + BROKEN + PARTITIONS + SCHEMAS + PARQUET_TYPES
