"""Compares a table of the mesh with its writer's own reading."""

import pyarrow

from mesh import Mesh


def assert_same_table(mesh: Mesh, name: str, expected: pyarrow.Table, condition: str | None = None) -> None:
    """The same columns and rows. Rows are matched by the column `id`."""
    rows = f"{name} WHERE {condition}" if condition else name
    found = mesh.read(f"SELECT * FROM {rows} ORDER BY id")
    assert found.column_names == expected.column_names
    assert found.to_pylist() == sorted(expected.to_pylist(), key=lambda row: row["id"])
    # A count may be answered from statistics, which include deleted rows.
    assert mesh.column(f"SELECT count(*) FROM {rows}") == [expected.num_rows]
