"""The types, tables and views that statements read. Columns share few names, and a name always has the same type."""

from dataclasses import dataclass

INT = "int"
TEXT = "text"
NUMERIC = "numeric(6,2)"
DOUBLE = "float8"
BOOL = "boolean"
MOMENT = "timestamptz"
# Only the outermost query has columns of this type.
ARRAY = "array"

LIKELY_TYPES = [INT] * 10 + [TEXT] * 4 + [NUMERIC, DOUBLE, BOOL, MOMENT]
NAMES = {
    INT: ["id", "k", "x", "y"],
    TEXT: ["s", "u", "s2", "u2"],
    NUMERIC: ["n", "m", "n2", "m2"],
    DOUBLE: ["r", "p", "r2", "p2"],
    BOOL: ["f", "g", "f2", "g2"],
    MOMENT: ["t", "z", "t2", "z2"],
    ARRAY: ["l", "l2", "l3", "l4"],
}
TYPE_OF = {name: kind for kind, names in NAMES.items() for name in names}
LITERALS = {
    INT: ["1", "2", "0", "3", "2", "1", "4", "(-1)", "NULL::int"],
    TEXT: ["'a'", "'b'", "'B'", "''", "'ab'", "NULL::text"],
    NUMERIC: ["0.5", "1.50", "2.0", "(-0.25)", "NULL::numeric(6,2)"],
    # These doubles are binary fractions, so a sum does not depend on the order of its terms.
    DOUBLE: [f"{value}::float8" for value in ("0", "0.5", "2", "'NaN'", "'Infinity'", "NULL")],
    BOOL: ["true", "false", "true", "NULL::boolean"],
    MOMENT: ["timestamptz '2024-03-10'", "timestamptz '2024-03-30 23:30Z'", "NULL::timestamptz"],
}
SESSION_ZONES = ["UTC", "America/Los_Angeles", "Europe/Madrid", "Asia/Kathmandu"]


@dataclass(frozen=True)
class Table:
    columns: list[str]
    rows: list[str]
    # The column `id` is the primary key. Only PostgreSQL declares it.
    has_key: bool = False
    parquet_zone: str = "UTC"


# The moments are close to midnight, or to a change of the clocks, in one of the session zones.
TABLES = {
    "a": Table(["id", "k", "s"], ["2, 1, 'b'", "4, NULL, 'a'", "1, 1, 'a'", "5, 3, NULL", "3, 2, 'B'"], has_key=True),
    "b": Table(
        ["id", "k", "n"], ["2, 1, 1.5", "NULL, NULL, NULL", "3, 2, -0.25", "2, 1, 1.5", "1, NULL, 2", "6, 2, 0.5"]
    ),
    "c": Table(
        ["k", "id", "t"],
        [
            "2, 3, '2024-03-30 23:30Z'",
            "1, 2, '2024-03-10 07:30Z'",
            "0, NULL, '2023-12-31 18:20Z'",
            "1, 1, NULL",
            "NULL, 3, '2024-03-30 23:30Z'",
        ],
        parquet_zone="Asia/Tokyo",
    ),
    "d": Table(["s", "id", "f"], ["'a', 1, true", "'', 4, NULL", "'b', 2, false", "'a', 1, true", "NULL, 0, false"]),
    "e": Table(["id", "s", "t"], []),
    "h": Table(
        ["k", "r"], ["1, 2", "1, 'NaN'", "1, 0.5", "2, 'Infinity'", "NULL, '-0'", "3, 0", "0, '-Infinity'", "2, NULL"]
    ),
}
LIKELY_TABLES = "aaaaaabbbbbcccccdddehhh"
# This table has no copy in Parquet, so its name needs no source, and a CTE can hide it.
UNQUALIFIED_TABLE = "d"


@dataclass(frozen=True)
class View:
    columns: list[str]
    # The query sorts by all of its columns.
    query: str


VIEWS = {
    "va": View(["id", "s"], "SELECT id, s FROM pg.a ORDER BY s DESC, id"),
    "vb": View(["id", "k"], "SELECT id, k FROM parquet.b ORDER BY n DESC NULLS LAST, k, id"),
    "vc": View(["k", "t"], "SELECT k, t FROM parquet.c ORDER BY t, k DESC LIMIT 4"),
}
