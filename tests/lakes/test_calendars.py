"""Parquet files in Spark's legacy calendar. The pairs of stored and meant values are those of Spark 4.3."""

from datetime import date

import pyarrow.parquet
import pytest

from delta_tables import WITH_VECTORS, Delta, commit_file, delete_positions
from writers import capture

# The days are 0001-01-01, 1582-10-04, 1582-10-15 and 1970-01-01.
STORED_DAYS = [-719164, -141428, -141427, 0]
MEANT_DAYS = [-719162, -141438, -141427, 0]
# These are microseconds. The writer's zone is that of Los Angeles.
STORED_TIMES = [-62135684829686739, -12219318214051565, -12219201884417843, 57424331729]
MEANT_TIMES = [-62135512451686739, -12220182636051565, -12219202306417843, 57424331729]

ZONE = {"timeZone": "America/Los_Angeles"}
LEGACY = {"version": "4.3.0", "legacyDateTime": "", "legacyINT96": ""} | ZONE
INT96 = {"use_deprecated_int96_timestamps": True}


def make_rows(days, times):
    day = pyarrow.array(days, pyarrow.int32()).cast(pyarrow.date32())
    seen = pyarrow.array(times).cast(pyarrow.timestamp("us", "UTC"))
    lists = pyarrow.ListArray.from_arrays(list(range(len(days) + 1)), day)
    inner = pyarrow.StructArray.from_arrays([pyarrow.array(days), lists], ["n", "days"])
    return pyarrow.table({"id": range(len(days)), "inner": inner, "day": day, "seen": seen})


def write_as_spark(rows, keys, **options):
    def write(file):
        with pyarrow.parquet.ParquetWriter(file, rows.schema, store_schema=False, **options) as writer:
            writer.write_table(rows, row_group_size=1)
            writer.add_key_value_metadata({f"org.apache.spark.{key}": value for key, value in keys.items()})

    return capture(write)


def read_numbers(mesh, table):
    rows = mesh.read(f"SELECT * FROM {table} ORDER BY id")
    days = rows["day"].cast(pyarrow.int32()).to_pylist()
    inner = rows["inner"].combine_chunks()
    assert inner.field("days").flatten().cast(pyarrow.int32()).to_pylist() == days
    assert inner.field("n").to_pylist() == [STORED_DAYS[number] for number in rows["id"].to_pylist()]
    return days, rows["seen"].cast(pyarrow.int64()).to_pylist()


STORED = make_rows(STORED_DAYS, STORED_TIMES)
FILES = {
    "legacy": (LEGACY, {}, MEANT_DAYS, MEANT_TIMES),
    "legacy_int96": (LEGACY, INT96, MEANT_DAYS, MEANT_TIMES),
    "spark_2": ({"version": "2.4.6"} | ZONE, {}, MEANT_DAYS, MEANT_TIMES),
    "spark_3_0": ({"version": "3.0.1"} | ZONE, INT96, STORED_DAYS, MEANT_TIMES),
    "only_dates": ({"version": "3.5.0", "legacyDateTime": ""} | ZONE, INT96, MEANT_DAYS, STORED_TIMES),
    "corrected": ({"version": "3.5.0"}, INT96, STORED_DAYS, STORED_TIMES),
    "spark_10": ({"version": "10.0.0"}, {}, STORED_DAYS, STORED_TIMES),
}


@pytest.fixture(scope="module", autouse=True)
def declared(mesh, disk):
    files = {f"{name}.parquet": write_as_spark(STORED, keys, **options) for name, (keys, options, *_) in FILES.items()}
    unknown_zone = LEGACY | {"timeZone": "Mars/Olympus"}
    files["unknown_zone.parquet"] = write_as_spark(STORED, unknown_zone)
    files["recent.parquet"] = write_as_spark(STORED.slice(3), unknown_zone, **INT96)
    local = pyarrow.table({"seen": STORED["seen"].cast(pyarrow.timestamp("us"))})
    files["local_times.parquet"] = write_as_spark(local, LEGACY)
    disk.put("calendars", files)
    with mesh.declare(disk.source("calendars", "files", "calendars")):
        yield


@pytest.mark.parametrize("name", FILES)
def test_the_footer_decides_the_calendar(mesh, name):
    assert read_numbers(mesh, f"calendars.{name}") == FILES[name][2:]


@pytest.mark.parametrize(
    "condition",
    ["day = '1582-10-04'", "day BETWEEN '1582-10-01' AND '1582-10-05'", "seen BETWEEN '1582-10-03' AND '1582-10-06'"],
)
def test_no_row_is_skipped_by_the_stored_bounds(mesh, condition):
    assert mesh.column(f"SELECT id FROM calendars.legacy WHERE {condition}") == [1]


def test_a_time_without_a_zone_is_gregorian(mesh):
    assert mesh.read("SELECT * FROM calendars.local_times")["seen"].cast(pyarrow.int64()).to_pylist() == STORED_TIMES


def test_an_unknown_zone_is_refused_only_for_old_times(mesh):
    assert "Mars/Olympus" in mesh.error("SELECT seen FROM calendars.unknown_zone")
    assert mesh.column("SELECT min(day) FROM calendars.unknown_zone") == [date(1, 1, 1)]
    assert read_numbers(mesh, "calendars.recent") == (MEANT_DAYS[3:], MEANT_TIMES[3:])


def test_a_deletion_vector_does_not_change_the_calendar(mesh, disk):
    table = Delta(disk, "julian/t")
    table.write(STORED.slice(0, 0), configuration=WITH_VECTORS)
    added = commit_file(table, "a.parquet", write_as_spark(STORED, LEGACY, **INT96), 4)
    with mesh.declare(disk.source("julian", "delta", "julian")):
        assert read_numbers(mesh, "julian.t") == (MEANT_DAYS, MEANT_TIMES)
        delete_positions(table, added, [3])
        assert read_numbers(mesh, "julian.t") == (MEANT_DAYS[:3], MEANT_TIMES[:3])
