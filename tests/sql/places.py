"""Placements of a statement's tables: all in one source, in two sources, or with push-down prevented."""

import re
from dataclasses import dataclass

from sources import SOURCES

# Nothing is pushed down through a LIMIT. This one is larger than every table. `OFFSET 0` would be optimised away.
ALL_ROWS = 1000
# Keywords that may follow a table's name, so they are not aliases.
NO_ALIAS = """on where join left right full inner cross natural group order having limit offset fetch union except
    intersect using window tablesample for partition sample final prewhere start connect with settings format
    qualify lateral"""


@dataclass(frozen=True)
class Place:
    """Tables come from `sources` in turn. If `limited`, nothing is pushed down and the mesh computes everything."""

    sources: tuple
    limited: bool = False

    def __str__(self):
        return "+".join(self.sources) + (", limited" if self.limited else "")


ONE = [Place((source,)) for source in SOURCES]
TWO = [Place(pair) for pair in (("pg", "maria"), ("maria", "lite"), ("parquet", "pg"), ("lite", "csv"))]
LIMITED = [Place(("pg",), True), Place(("parquet",), True)]
ALL = {str(place): place for place in ONE + TWO + LIMITED}


class Mentions:
    """Finds the tables in a statement's FROM clauses."""

    def __init__(self, tables):
        self.tables = tables
        quoted = r"(?P<quoted>'(?:[^']|'')*'|\"(?:[^\"]|\"\")*\")"
        before = r"(?P<before>\b(?:FROM|JOIN|TABLE)\s+(?:ONLY\s+)?\(*|,\s*)"
        table = rf"(?P<table>{'|'.join(tables)})\b(?!\s*[.(=<>!+*/|-])"
        alias = rf"(?P<alias>\s+(?:AS\s+)?(?!(?:{'|'.join(NO_ALIAS.split())})\b)\w+)?"
        self.pattern = re.compile(f"{quoted}|{before}{table}{alias}", re.I)

    def of(self, sql):
        """Tables in the order of the text, including repeated ones."""
        return [found["table"].lower() for found in self.pattern.finditer(sql) if found["table"]]

    def placed(self, sql, place, all_used=True, booleans=False):
        """The statement over the tables of a placement. `None` if a source lacks one of the tables or is not used.
        With `booleans`, MariaDB's TINYINT columns are cast to booleans."""
        mentioned = self.of(sql)
        sources = [place.sources[at % len(place.sources)] for at in range(len(mentioned))]
        if not all(self.tables[table].fits(source) for table, source in zip(mentioned, sources)):
            return None
        if all_used and len(set(sources)) < len(place.sources):
            return None
        turn = iter(sources)

        def written(found):
            if not found["table"]:
                return found[0]
            name, alias = f"{next(turn)}.{found['table']}", found["alias"]
            if booleans and name.lower() == "maria.truths":
                name = f"(SELECT id, CAST(p AS boolean) AS p, CAST(q AS boolean) AS q FROM {name})"
                alias = alias or f" AS {found['table']}"
            if place.limited:
                name = f"(SELECT * FROM {name} LIMIT {ALL_ROWS})"
                alias = alias or f" AS {found['table']}"
            return found["before"] + name + (alias or "")

        return self.pattern.sub(written, sql)


def is_wider(place, wanted):
    """Whether PostgreSQL reports an overflow where SQLite's 64-bit integers have none."""
    return wanted.code == "22003" and "lite" in getattr(place, "sources", ())
