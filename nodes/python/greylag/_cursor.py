"""The cursor of DB-API 2.0: a position in a result."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from ._result import Column, Result, Row
from .errors import InterfaceError

if TYPE_CHECKING:
    from typing import Self

    from ._connection import Connection


class Cursor:
    """Holds the whole result of its last statement. Threads must not share it."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.arraysize = 1
        self._result: Result | None = None
        self._position = 0
        self._is_closed = False

    def _check_open(self) -> None:
        if self._is_closed:
            raise InterfaceError("the cursor is closed")
        self.connection._session.check_open()

    @property
    def result(self) -> Result:
        """All rows of the last statement, also those that have been fetched."""
        self._check_open()
        if self._result is None:
            raise InterfaceError("the cursor has no result: execute a query first")
        return self._result

    @property
    def description(self) -> list[Column] | None:
        return None if self._result is None else self._result.description

    @property
    def rowcount(self) -> int:
        return -1 if self._result is None else len(self._result)

    def execute(self, operation: str, parameters: Sequence[object] | None = None) -> Self:
        self._check_open()
        self._result, self._position = None, 0
        result = self.connection.sql(operation, parameters)
        if result.columns or len(result):
            self._result = result
        return self

    def executemany(self, operation: str, seq_of_parameters: Iterable[Sequence[object]]) -> Self:
        """Runs the statement once for each row of values, and keeps the last result."""
        self._check_open()
        self._result = None
        for parameters in seq_of_parameters:
            self.execute(operation, parameters)
        return self

    def fetchone(self) -> Row | None:
        return next(iter(self.fetchmany(1)), None)

    def fetchmany(self, size: int | None = None) -> list[Row]:
        rows = self.result._read_rows(self._position, self.arraysize if size is None else size)
        self._position += len(rows)
        return rows

    def fetchall(self) -> list[Row]:
        return self.fetchmany(self.rowcount)

    def setinputsizes(self, sizes: object) -> None:
        """Has no effect, as DB-API allows."""

    def setoutputsize(self, size: int, column: int | None = None) -> None:
        """Has no effect, as DB-API allows."""

    def close(self) -> None:
        self._result, self._is_closed = None, True

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Row:
        if (row := self.fetchone()) is None:
            raise StopIteration
        return row

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self.result.__arrow_c_stream__(requested_schema)

    def _repr_html_(self) -> str | None:
        return None if self._result is None else self._result._repr_html_()
