"""Chooses an Arrow type for each value of a placeholder. Values never become part of the statement's text."""

import datetime
import numbers
import uuid
from collections.abc import Sequence
from decimal import Decimal

from .errors import DatabaseError, _make_error

Parameter = tuple[str, list[bytes | None], bool]
"""The type, its values as text or bytes, and whether they are the elements of a list."""

DIGITS_MAX = 76
# A list of mixed numbers gets the first of these that one of its elements has.
NUMBER_TYPES = ("Float64", "Decimal", "Int64")


def encode_parameters(values: Sequence[object]) -> list[Parameter]:
    if isinstance(values, (str, bytes, bytearray)) or not isinstance(values, Sequence):
        raise refuse_parameters(f"parameters must be a list or a tuple, not `{type(values).__name__}`")
    encoded = []
    for number, value in enumerate(values, 1):
        try:
            encoded.append(encode_parameter(value))
        except (TypeError, ValueError) as error:
            raise refuse_parameters(f"parameter {number}: {error}") from None
    return encoded


def refuse_parameters(message: str) -> DatabaseError:
    return _make_error(f"GL1007: {message}", "GL1007", "07001", "pass one value for each `?`, or for `$1`, `$2`, ...")


def encode_parameter(value: object) -> Parameter:
    value = unwrap_numpy(value)
    elements = value if isinstance(value, (list, tuple)) else [value]
    spelled = [spell_value(unwrap_numpy(element)) for element in elements]
    types = {name for name, _ in spelled} - {"Null"}
    if len(types) > 1 and not types.issubset(NUMBER_TYPES):
        raise TypeError("the elements of a list must have one type")
    name = next((name for name in (*NUMBER_TYPES, *types) if name in types), "Null")
    if name == "Decimal":
        name = choose_decimal([text for _, text in spelled if isinstance(text, str)])
    return name, [text.encode() if isinstance(text, str) else text for _, text in spelled], elements is value


def unwrap_numpy(value: object) -> object:
    kind = getattr(getattr(value, "dtype", None), "kind", None)
    if kind in ("M", "m") and hasattr(value, "astype") and type(value).__module__ == "numpy":
        # With nanoseconds, numpy would return integers.
        value = value.astype(f"{kind}8[us]")
    return value.tolist() if hasattr(value, "tolist") and not isinstance(value, memoryview) else value


def spell_value(value: object) -> tuple[str, str | bytes | None]:
    match value:
        case None:
            return "Null", None
        case bool():
            return "Boolean", str(value)
        case numbers.Integral():
            return "Int64" if -(2**63) <= int(value) < 2**63 else "Decimal", str(int(value))
        case float():
            return "Float64", repr(float(value))
        case Decimal() if value.is_finite() and abs(value.adjusted()) <= DIGITS_MAX:
            return "Decimal", format(value, "f")
        case Decimal():
            raise ValueError(f"a decimal must be finite, with at most {DIGITS_MAX} digits")
        case str():
            return "Utf8", value
        case uuid.UUID():
            return "Utf8", str(value)
        case bytes() | bytearray() | memoryview():
            return "Binary", bytes(value)
        case datetime.datetime() if value.utcoffset() is not None:
            return 'Timestamp(Microsecond, Some("UTC"))', value.astimezone(datetime.UTC).isoformat()
        case datetime.datetime():
            return "Timestamp(Microsecond, None)", value.isoformat()
        case datetime.date():
            return "Date32", value.isoformat()
        case datetime.time() if value.tzinfo is None:
            return "Time64(Nanosecond)", value.isoformat()
        case datetime.time():
            raise ValueError("a time of day cannot have a zone")
        case datetime.timedelta():
            # Python writes minus one second as minus one day plus 86,399 seconds, which differs across a change of clocks.
            sign, span = "-" if value.days < 0 else "", abs(value)
            return (
                "Interval(MonthDayNano)",
                f"{sign}{span.days} days {sign}{span.seconds * 10**6 + span.microseconds} microseconds",
            )
    raise TypeError(f"`{type(value).__name__}` has no type in SQL")


def choose_decimal(texts: list[str]) -> str:
    parts = [text.lstrip("-0").partition(".") for text in texts]
    scale = max(len(fraction) for _, _, fraction in parts)
    precision = max(1, scale + max(len(whole) for whole, _, _ in parts))
    if precision > DIGITS_MAX:
        raise ValueError(f"a number can have at most {DIGITS_MAX} digits")
    return f"Decimal{128 if precision <= 38 else 256}({precision}, {scale})"
