"""Compares two results of one statement by meaning.

The order of rows counts only if the outermost query sorts. Numbers are compared by value: exactly if both are exact,
else to nine digits. Text is compared byte by byte, and NULL equals only NULL. Values with the same meaning but another
type (a date and a timestamp at midnight, a double and a decimal) are equal, and a note names the difference.
"""

import collections
import datetime
import decimal
import math
import re
from dataclasses import dataclass, field

import psycopg
import pyarrow

TOLERANCE, SINGLE_TOLERANCE = 1e-9, 1e-6
QUOTIENT_DIGITS = 16  # PostgreSQL's quotients and averages have at least as many; how many more is not compared.
QUOTIENT_DIGITS_MIN = 4
MICROSECONDS_PER_DAY = 86_400_000_000
REFUSED = ("GL1005", "GL3006")
SHOWN_ROWS = 4
exactly = decimal.Context(prec=200)


class Single(float):
    """A 32-bit float, of which only about seven digits are significant."""


@dataclass(frozen=True)
class Interval:
    months: int
    days: int
    microseconds: int

    def total(self):
        """The length by which PostgreSQL compares intervals: a month has 30 days, a day 24 hours."""
        return (self.months * 30 + self.days) * MICROSECONDS_PER_DAY + self.microseconds

    @classmethod
    def parse(cls, text):
        """`P1Y2M3DT4H5M6.7S`, each number with its own sign."""
        date, _, time = text[1:].partition("T")
        part = lambda where, unit: decimal.Decimal((re.search(rf"(-?[\d.]+){unit}", where) or [0, 0])[1])  # noqa: E731
        seconds = part(time, "H") * 3600 + part(time, "M") * 60 + part(time, "S")
        days = part(date, "W") * 7 + part(date, "D")
        return cls(int(part(date, "Y") * 12 + part(date, "M")), int(days), int(seconds * 1_000_000))


@dataclass
class Answer:
    """Rows, or an error with its code."""

    rows: list | None = None
    code: str = ""
    message: str = ""
    # Names of the columns, if they are to be compared.
    names: list | None = None

    def __str__(self):
        if self.rows is None:
            return f"{self.code} {self.message}"
        return show(self.rows)


@dataclass
class Verdict:
    """`same`, `different`, `refused`, or `lenient`: rows for a statement that PostgreSQL does not accept."""

    kind: str
    why: str = ""
    notes: set = field(default_factory=set)


def show(rows):
    more = f" and {len(rows) - SHOWN_ROWS} more" if len(rows) > SHOWN_ROWS else ""
    return f"{len(rows)} rows: " + ", ".join(map(shown_row, rows[:SHOWN_ROWS])) + more


def shown_row(row):
    return "(" + ", ".join("NULL" if v is None else repr(v) if isinstance(v, str) else str(v) for v in row) + ")"


def plain(value):
    """A driver's value as None, bool, int, Decimal, float, str, bytes, date, datetime, time, Interval or list."""
    if isinstance(value, datetime.timedelta):
        return Interval(0, value.days, value.seconds * 1_000_000 + value.microseconds)
    if isinstance(value, datetime.datetime) and value.tzinfo:
        return value.astimezone(datetime.timezone.utc).replace(tzinfo=None)
    if type(value).__name__ == "MonthDayNano":
        return Interval(value[0], value[1], value[2] // 1000)
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    if isinstance(value, (list, tuple)):
        return [plain(v) for v in value]
    if isinstance(value, dict):
        return [plain(v) for v in value.values()]
    return value


def of_arrow(table):
    """The rows of an Arrow table."""
    columns = []
    for column in table.columns:
        if str(column.type).startswith("timestamp[ns"):
            column = column.cast(str(column.type).replace("ns", "us").split("[")[0] + "[us]")
        values = [plain(v) for v in column.to_pylist()]
        if str(column.type) == "float":
            values = [None if v is None else Single(v) for v in values]
        columns.append(values)
    return list(zip(*columns)) if columns else [()] * table.num_rows


class AsText(psycopg.adapt.Loader):
    def load(self, data):
        return bytes(data).decode()


class AsInterval(psycopg.adapt.Loader):
    def load(self, data):
        return Interval.parse(bytes(data).decode())


class AsSingle(psycopg.adapt.Loader):
    def load(self, data):
        return Single(bytes(data))


def ask_postgres(connection, sql):
    """PostgreSQL's result. `None` if Python cannot represent a value, such as the timestamp `infinity`."""
    for kind in ("uuid", "json", "jsonb", "inet", "xml"):
        connection.adapters.register_loader(kind, AsText)
    connection.adapters.register_loader("interval", AsInterval)
    connection.adapters.register_loader("float4", AsSingle)
    try:
        cursor = connection.execute(sql)
        names = [column.name for column in cursor.description]
        return Answer([tuple(plain(v) for v in row) for row in cursor.fetchall()], names=names)
    except psycopg.Error as error:
        if error.sqlstate is None:
            return None
        return Answer(code=error.sqlstate, message=str(error).splitlines()[0])


def ask_mesh(connection, sql, parameters=None):
    with connection.cursor() as cursor:
        return ask_cursor(cursor, sql, parameters)


def ask_cursor(cursor, sql, parameters=None):
    try:
        if parameters is not None:
            cursor.execute(sql, parameters)
            return Answer(of_arrow(cursor.fetch_arrow_table()))
        # `execute` would prepare the statement first, so that it is planned twice.
        cursor.adbc_statement.set_sql_query(sql)
        stream, _ = cursor.adbc_statement.execute_query()
        table = pyarrow.RecordBatchReader.from_stream(stream).read_all()
        return Answer(of_arrow(table), names=table.column_names)
    except Exception as error:
        text = re.sub(r" \(\w+; [\w :\[\]]+\)$", "", " ".join(str(error).split()))
        found = re.search(r"(GL\d{4})[: ]*(.*)", text)
        return Answer(code=found[1], message=found[2]) if found else Answer(code="no code", message=text)


def ask_duckdb(connection, sql):
    try:
        return Answer(of_arrow(connection.sql(sql).to_arrow_table()))
    except Exception as error:
        return Answer(code="DuckDB", message=" ".join(str(error).split()))


def ask_datafusion(context, sql):
    try:
        return Answer(of_arrow(context.sql(sql).to_arrow_table()))
    except BaseException as error:  # A panic in DataFusion is not an `Exception`.
        if isinstance(error, (KeyboardInterrupt, SystemExit)):
            raise
        return Answer(code="DataFusion", message=" ".join(str(error).split()))


def compare(expected, got, ordered):
    """The verdict on the mesh's result, given PostgreSQL's."""
    if got.rows is None:
        if expected.rows is None:
            return Verdict("same", notes={"both fail"})
        return Verdict("refused" if got.code in REFUSED else "different", got.message)
    if expected.rows is None:
        # PostgreSQL lacks the operator or feature, or requires a cast. The mesh may be more lenient.
        lenient = expected.code.startswith(("42", "0A"))
        return Verdict("lenient" if lenient else "different", expected.message)
    if expected.names and got.names and expected.names != got.names:
        return Verdict("different", f"columns {got.names} instead of {expected.names}")
    notes = set()
    same = in_order if ordered else as_bags
    if len(expected.rows) == len(got.rows) and same(expected.rows, got.rows, notes):
        return Verdict("same", notes=notes)
    return Verdict("different", missing(expected.rows, got.rows))


def in_order(expected, got, notes):
    return all(same_row(a, b, notes) for a, b in zip(expected, got))


def as_bags(expected, got, notes):
    return not left_over(expected, got, notes)[0]


def left_over(expected, got, notes):
    """Rows of each side without an equal row on the other."""
    alike = collections.Counter(map(repr, expected)) & collections.Counter(map(repr, got))
    got, missing = list(without(got, alike)), []
    for row in without(expected, alike):
        at = next((at for at, other in enumerate(got) if same_row(row, other, notes)), None)
        if at is None:
            missing.append(row)
        else:
            del got[at]
    return missing, got


def without(rows, alike):
    """Most rows are written alike on both sides. Comparing each of the others with all takes long."""
    alike = alike.copy()
    for row in rows:
        if alike[repr(row)] > 0:
            alike[repr(row)] -= 1
        else:
            yield row


def missing(expected, got):
    """Describes the rows that only one side has."""
    lacks, extra = left_over(expected, got, set())
    if not lacks and not extra:
        return "same rows in a different order"
    parts = [f"missing {show(lacks)}" if lacks else "", f"unexpected {show(extra)}" if extra else ""]
    return "; ".join(filter(None, parts))


def same_row(a, b, notes):
    if len(a) != len(b):
        return False
    found = set()
    if all(same(x, y, found) for x, y in zip(a, b)):
        notes |= found
        return True
    return False


def same(expected, got, notes):
    """Whether two values mean the same."""
    if expected is None or got is None:
        return expected is got
    kinds = type(expected), type(got)
    if isinstance(expected, (int, float, decimal.Decimal)) and isinstance(got, (int, float, decimal.Decimal)):
        if bool in kinds and kinds != (bool, bool):
            notes.add(f"{kinds[1].__name__} for {kinds[0].__name__}")
        return same_number(expected, got, notes)
    if isinstance(expected, Interval) and isinstance(got, Interval):
        if expected != got:
            notes.add("an interval with other units")
        return expected.total() == got.total()
    if isinstance(expected, datetime.date) and isinstance(got, datetime.date) and kinds[0] != kinds[1]:
        notes.add(f"{kinds[1].__name__} for {kinds[0].__name__}")
        return at_midnight(expected) == at_midnight(got)
    if isinstance(expected, list) and isinstance(got, list):
        return len(expected) == len(got) and all(same(x, y, notes) for x, y in zip(expected, got))
    return kinds[0] == kinds[1] and expected == got


def at_midnight(value):
    return value if isinstance(value, datetime.datetime) else datetime.datetime.combine(value, datetime.time())


def same_number(expected, got, notes):
    if isinstance(expected, float) or isinstance(got, float):
        if isinstance(expected, float) != isinstance(got, float):
            notes.add("a double for a decimal" if isinstance(got, float) else "a decimal for a double")
        a, b = float(expected), float(got)
        if math.isnan(a) or math.isnan(b):
            return math.isnan(a) and math.isnan(b)
        tolerance = SINGLE_TOLERANCE if isinstance(expected, Single) or isinstance(got, Single) else TOLERANCE
        return a == b or math.isclose(a, b, rel_tol=tolerance)
    if expected == got:
        return True
    values = [decimal.Decimal(v) for v in (expected, got)]
    if not all(value.is_finite() for value in values):
        return False
    # Arrow's form of an unconstrained numeric has 38 places, or 20 once it is narrowed for ADBC.
    if values[1].as_tuple().exponent in (-38, -20):
        values[1] = values[1].normalize(exactly)
    digits = [-value.as_tuple().exponent for value in values]
    if len(values[0].as_tuple().digits) < QUOTIENT_DIGITS > digits[0] or min(digits) < QUOTIENT_DIGITS_MIN:
        return False
    notes.add("a quotient with other digits")
    unit = decimal.Decimal(1).scaleb(-min(digits))
    rounded = [v.quantize(unit, decimal.ROUND_HALF_UP, exactly) for v in values]
    return rounded[0] == rounded[1]


def is_ordered(sql):
    """Whether the outermost query has an ORDER BY."""
    bare = re.sub(r"'(?:[^']|'')*'|\"(?:[^\"]|\"\")*\"", "''", sql)
    while (inner := re.sub(r"\([^()]*\)", " ", bare)) != bare:
        bare = inner
    return re.search(r"\bORDER\s+BY\b", bare, re.I) is not None
