"""Asks a server over the PostgreSQL protocol for values as text, and compares them."""

import dataclasses
import decimal
import math
from collections.abc import Sequence

import psycopg

KINDS = {
    "integer": (20, 21, 23, 26, 2205, 2206, 4089),
    "float": (700, 701),
    "text": (18, 19, 25, 705, 1042, 1043, 650, 869, 3904, 3906, 3908, 3910, 3912, 3926, 4072),
    "integer[]": (1005, 1007, 1016),
    "float[]": (1021, 1022),
    "text[]": (1003, 1009, 1015),
}
KIND_OF = {oid: kind for kind, oids in KINDS.items() for oid in oids}
NUMERIC = 1700
# PostgreSQL rounds a standard deviation to as few digits as this.
ROUNDED_DIGITS_MIN = 9


@dataclasses.dataclass(frozen=True)
class Answer:
    """One column as text, with the oid of its type, or an error."""

    values: tuple[str | None, ...] = ()
    oid: int = 0
    error: str = ""

    def __str__(self) -> str:
        return self.error[:150] or f"{'; '.join(map(str, self.values))[:100]} ({self.oid})"


def connect_to_mesh(port: int, token: str, options: str) -> psycopg.Connection:
    return psycopg.connect(
        host="127.0.0.1", port=port, user="admin", password=token, dbname="greylag", autocommit=True, options=options
    )


def ask(connection: psycopg.Connection, sql: str, parameters: Sequence[tuple[str, str]] = ()) -> list[Answer]:
    """Each parameter is the name of its type, and its text."""
    if parameters:
        types = [0 if name == "unknown" else psycopg.postgres.types.get_oid(name) for name, _ in parameters]
        result = connection.pgconn.exec_params(sql.encode(), [text.encode() for _, text in parameters], types)
    else:
        result = connection.pgconn.exec_(sql.encode())
    if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
        return [Answer(error=" ".join(result.error_message.decode().split()))]
    columns = []
    for column in range(result.nfields):
        cells = (result.get_value(row, column) for row in range(result.ntuples))
        columns.append(Answer(tuple(None if cell is None else cell.decode() for cell in cells), result.ftype(column)))
    return columns


def is_same_value(wanted: str | None, got: str | None, oid: int) -> bool:
    if wanted is None or got is None or wanted == got:
        return wanted == got
    try:
        if KIND_OF.get(oid) == "float":
            return math.isclose(float(wanted), float(got), rel_tol=1e-6 if oid == 700 else 1e-12)
        if oid == NUMERIC:
            # Either side may have rounded at fewer places.
            exact, ours = decimal.Decimal(wanted), decimal.Decimal(got)
            is_rounded = len(exact.as_tuple().digits) >= ROUNDED_DIGITS_MIN and "." in got
            half_unit = decimal.Decimal("0.5").scaleb(exact.as_tuple().exponent) if is_rounded else 0
            return abs(exact - ours) <= max(half_unit, decimal.Decimal("1e-15"), abs(exact) * decimal.Decimal("1e-14"))
    except (ValueError, decimal.InvalidOperation):
        pass
    return False
