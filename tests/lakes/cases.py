"""What a case of files is, and how it is declared and checked. The cases are in `layouts.py` and `exports.py`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import pyarrow

from mesh import Mesh, Row, Source
from places import Place

SALES = pyarrow.table({"id": [1, 2, 3, 4], "region": ["north", "north", "south", "south"], "amount": [10, 20, 30, 40]})
FIRST, LAST = SALES.slice(0, 2), SALES.slice(2)
SALES_ROWS: list[Row] = [(1, "north", 10), (2, "north", 20), (3, "south", 30), (4, "south", 40)]


@dataclass(frozen=True)
class Case:
    """Files of the table `name`, and what a statement returns. By default, that is the rows of `SALES`."""

    name: str
    # By what follows the table's name in their paths: `.csv`, `/part-0.parquet`.
    files: Mapping[str, bytes]
    sql: str = "SELECT * FROM {t} ORDER BY id"
    # `None` if the statement must fail.
    rows: Sequence[Row] | None = tuple(SALES_ROWS)
    # If set, an error with this text is right.
    error: str | None = None
    # A case with options has a source of its own. `path` is relative to the folder that contains the table.
    options: Mapping[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return self.name

    def check(self, mesh: Mesh) -> None:
        sql = self.sql.replace("{t}", f"{self.name if self.options else 'shared'}.{self.name}")
        if self.rows is None:
            assert self.error and self.error in mesh.error(sql)
        elif (rows := mesh.rows_or_error(sql, [self.error] if self.error else [])) is not None:
            assert rows == list(self.rows)


def put_cases(place: Place, cases: Sequence[Case]) -> list[Source]:
    """Writes the files, and returns their sources. Most tables are neighbours in one source, also the broken ones."""
    sources = [place.source("shared", "files", "shared")]
    for case in cases:
        folder = f"own/{case.name}" if case.options else "shared"
        place.put(folder, {case.name + suffix: content for suffix, content in case.files.items()})
        if options := dict(case.options):
            sources.append(place.source(case.name, "files", folder + options.pop("path", ""), **options))
    return sources
