"""Runs one statement in PostgreSQL and in the mesh, and classifies the outcome."""

import contextlib
import enum
import re
from dataclasses import dataclass

import judge

from grammar.queries import INHERITED_ORDER
from grammar.servers import Servers
from grammar.syntax import Part
from grammar.tables import SESSION_ZONES

ROWS_MAX = 2000


class Verdict(enum.Enum):
    SAME = "same"
    SILENT = "silent"
    ERROR = "error"
    REFUSED = "refused"
    SKIPPED = "skipped"


@dataclass(frozen=True)
class Outcome:
    verdict: Verdict
    # Statements that fail alike have the same reason.
    reason: str = ""
    detail: str = ""
    has_rows: bool = False


def generalise(message: str) -> str:
    """Returns a message without its names and numbers."""
    message = re.sub(r"`[^`]*[a-z][^`]*`|'[^']*'|\"[^\"]*\"|\w+\.\w+", "..", message)
    return re.sub(r"\d+", "N", re.split(r"Valid fields|Did you mean|[\[{]", message)[0])[:110]


def is_ordered(part: Part) -> bool:
    if part.form.startswith(INHERITED_ORDER):
        return True
    return judge.is_ordered(part.text) and not part.text.endswith("WITH TIES")


class Session(contextlib.ExitStack):
    """The connections of one thread."""

    def __init__(self, servers: Servers) -> None:
        super().__init__()
        self.servers = servers
        self.postgres = {zone: self.enter_context(servers.schema.connect(zone)) for zone in SESSION_ZONES}
        connections = {zone: self.enter_context(servers.connect_mesh(zone)) for zone in SESSION_ZONES}
        # The driver collects its garbage whenever a cursor closes, so each cursor serves many statements.
        self.mesh = {zone: self.enter_context(connection.cursor()) for zone, connection in connections.items()}
        self.mirror = self.enter_context(servers.mirror.connect())
        self.mirror.execute("SET enable_hashagg = off; SET enable_hashjoin = off")

    def run(self, part: Part, zone: str) -> Outcome:
        expected = judge.ask_postgres(self.postgres[zone], self.servers.schema.translate(part.text))
        if expected is None:
            raise ConnectionError(f"PostgreSQL did not answer {part}")
        if expected.rows is None:
            return Outcome(Verdict.SKIPPED, f"PostgreSQL: {generalise(expected.message)}", str(expected))
        if len(expected.rows) > ROWS_MAX:
            return Outcome(Verdict.SKIPPED, "too many rows")
        got = judge.ask_cursor(self.mesh[zone], part.text)
        if got.rows is None:
            if got.code == "no code" and judge.ask_cursor(self.mesh[zone], "SELECT 1").rows is None:
                raise ConnectionError(f"the node stopped answering during {part}")
            verdict = Verdict.REFUSED if got.code == "GL1005" else Verdict.ERROR
            return Outcome(verdict, f"{got.code} {generalise(got.message)}", str(got))
        # The fields of an Arrow result need different names.
        if len(set(expected.names)) < len(expected.names):
            expected.names = None
        comparison = judge.compare(expected, got, is_ordered(part))
        if comparison.kind == "same":
            return Outcome(Verdict.SAME, has_rows=bool(expected.rows))
        if not self.is_determined(part, zone, expected):
            return Outcome(Verdict.SKIPPED, "PostgreSQL's result depends on its plan or on the order of rows")
        has_other_names = expected.names and expected.names != got.names
        return Outcome(Verdict.SILENT, "other column names" if has_other_names else "other rows", comparison.why)

    def is_determined(self, part: Part, zone: str, expected: judge.Answer) -> bool:
        """Asks PostgreSQL again, with the tables reversed and with another plan. A failure excuses no difference."""
        self.mirror.execute(f"SET TIME ZONE '{zone}'")
        again = judge.ask_postgres(self.mirror, self.servers.mirror.translate(part.text))
        if again is None or again.rows is None:
            return True
        return bool(judge.compare(expected, again, is_ordered(part)).kind == "same")
