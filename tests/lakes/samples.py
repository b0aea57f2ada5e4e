"""Rows that both kinds of lake tables are filled with."""

from datetime import UTC, date, datetime
from decimal import Decimal

import pyarrow

REGIONS = ("north", "south", None)
ODD_TEXTS = ["a/b", None, "x y", "50%", "a%20b", "a=b", "a+b", "Malmö", "a:b#c?", "it's", "null"]
ODD = pyarrow.table({"id": range(len(ODD_TEXTS)), "region": ODD_TEXTS})
MOMENTS = [datetime(1969, 12, 31, 23, 59, 59, 999999), datetime(2024, 2, 29, 12, 30, 15, 123456), None]

TYPES = pyarrow.table(
    {
        "id": [1, 2, 3],
        "flag": [True, False, None],
        "small": pyarrow.array([-(2**31), 2**31 - 1, None], "int32"),
        "large": [-(2**63), 2**63 - 1, None],
        "single": pyarrow.array([1.5, -0.25, None], "float32"),
        "twice": [1e300, -0.1, None],
        "price": pyarrow.array([Decimal("1.25"), Decimal("-9999999.99"), None], pyarrow.decimal128(9, 2)),
        "wide": pyarrow.array([Decimal(10**27), Decimal("1e-10"), None], pyarrow.decimal128(38, 10)),
        "note": ["", "Malmö 🦆", None],
        "bytes": [b"", b"\x00\xff", None],
        "day": [date(1969, 12, 31), date(2024, 2, 29), None],
        "local": MOMENTS,
        "instant": [moment and moment.replace(tzinfo=UTC) for moment in MOMENTS],
    }
)
NESTED = pyarrow.table(
    {
        "id": [1, 2, 3],
        "tags": [["a", None], [], None],
        "point": [{"x": 1, "label": "a"}, {"x": None, "label": None}, None],
        "counts": pyarrow.array([[("a", 1)], [], None], pyarrow.map_(pyarrow.string(), pyarrow.int64())),
    }
)


def generate_sales(start: int, stop: int) -> pyarrow.Table:
    ids = range(start, stop)
    regions = pyarrow.array([REGIONS[number % len(REGIONS)] for number in ids], "string")
    amounts = pyarrow.array([number * 10 for number in ids], "int32")
    return pyarrow.table({"id": pyarrow.array(ids, "int64"), "region": regions, "amount": amounts})


def add_notes(sales: pyarrow.Table) -> pyarrow.Table:
    return sales.append_column("note", pyarrow.array([f"note {number}" for number in sales["id"].to_pylist()]))
