"""The type objects and constructors that DB-API 2.0 prescribes."""

import datetime
import time


class TypeGroup:
    """Equals the `type_code` of each of its types."""

    def __init__(self, *names: str) -> None:
        self._names = names

    def __eq__(self, other: object) -> bool:
        return other is self or other in self._names

    def __hash__(self) -> int:
        return hash(self._names)


STRING = TypeGroup("text")
BINARY = TypeGroup("bytea")
NUMBER = TypeGroup("smallint", "integer", "bigint", "real", "double precision", "numeric")
DATETIME = TypeGroup("date", "time", "timestamp", "timestamptz", "interval")
ROWID = TypeGroup()

Binary = bytes
Date = datetime.date
Time = datetime.time
Timestamp = datetime.datetime
DateFromTicks = datetime.date.fromtimestamp
TimestampFromTicks = datetime.datetime.fromtimestamp


def TimeFromTicks(ticks: float) -> datetime.time:
    return datetime.time(*time.localtime(ticks)[3:6])
