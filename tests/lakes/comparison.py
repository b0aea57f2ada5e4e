"""Compares a table of the mesh with its writer's own reading."""

import operator
from collections.abc import Callable
from datetime import date, time
from decimal import Decimal

import pyarrow

from mesh import Mesh
from places import Disk, Place


def assert_same_table(mesh: Mesh, name: str, expected: pyarrow.Table, condition: str | None = None) -> None:
    """The same columns and rows. Rows are matched by the column `id`."""
    rows = f"{name} WHERE {condition}" if condition else name
    found = mesh.read(f"SELECT * FROM {rows} ORDER BY id")
    assert found.column_names == expected.column_names
    assert found.to_pylist() == sorted(expected.to_pylist(), key=lambda row: row["id"])
    # A count may be answered from statistics, which include deleted rows.
    assert mesh.column(f"SELECT count(*) FROM {rows}") == [expected.num_rows]


def assert_same_selections(mesh: Mesh, name: str, expected: pyarrow.Table) -> None:
    """The same table, and the same rows under conditions on each column, which let the reader skip files."""
    assert_same_table(mesh, name, expected)
    rows = expected.to_pylist()
    for column in expected.column_names:
        conditions = {"IS NULL": [row["id"] for row in rows if row[column] is None]}
        known = [row for row in rows if isinstance(row[column], int | str | Decimal | date | time)]
        for middle in sorted(row[column] for row in known)[len(known) // 2 :][:1]:
            text = "'" + str(middle).replace("'", "''") + "'"
            for sign, holds in (("=", operator.eq), ("<", operator.lt), (">=", operator.ge)):
                conditions[f"{sign} {text}"] = [row["id"] for row in known if holds(row[column], middle)]
        for condition, ids in conditions.items():
            sql = f'SELECT id FROM {name} WHERE "{column}" {condition} ORDER BY id'
            assert mesh.column(sql) == sorted(ids), sql


def choose_comparison(place: Place) -> Callable[[Mesh, str, pyarrow.Table], None]:
    """Conditions work alike in all places, and on disk they take the least time."""
    return assert_same_selections if isinstance(place, Disk) else assert_same_table
