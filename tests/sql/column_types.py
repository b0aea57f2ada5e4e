"""Applies each expression of `column_types.txt` to columns, literals and parameters of each type there, in PostgreSQL and
in the mesh.

The mesh holds many of PostgreSQL's types as texts or as plain numbers. It may refuse an expression over such a type, but
must not give another answer. The exceptions are listed in the last part of that file.
"""

import argparse
import collections
import dataclasses
import pathlib
import re
import sys

import psycopg
from answers import Answer
from expressions import Servers, ask_with_parameters, start_servers
from functions import judge_answer

DEFINITIONS = [
    "CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy')",
    "CREATE TYPE pair AS (a int, b text)",
    "CREATE DOMAIN mask AS bit(4)",
]
# The values of `x` and of the other columns, by their places among a type's values.
ROWS = [(0, 1), (1, 1), (2, 0)]
PADDED_OID = 1042
# A run fails if the mesh answers a smaller part of what PostgreSQL answers.
ANSWERED_MIN = 0.8


@dataclasses.dataclass(frozen=True)
class ColumnType:
    name: str
    values: list[str]
    table: str


def read_parts() -> list[list[str]]:
    parts = pathlib.Path(__file__).with_suffix(".txt").read_text().split("\n\n")
    return [[line for line in part.splitlines() if not line.startswith("#")] for part in parts]


def read_type(number: int, line: str) -> ColumnType:
    name, values = line.split(": ", 1)
    return ColumnType(name, values.split(" ; "), f"typed{number}")


TYPE_LINES, FORM_LINES, DESCRIBED, EXCEPTIONS = read_parts()
TYPES = [read_type(number, line) for number, line in enumerate(TYPE_LINES)]
FORMS = [form for line in FORM_LINES for form in line.split(" ; ")]


def list_definitions() -> list[str]:
    statements = list(DEFINITIONS)
    for kind in TYPES:
        statements.append(f"CREATE TABLE {kind.table} (id int, x {kind.name}, y {kind.name}, t text, v varchar)")
        for number, (own, other) in enumerate(ROWS):
            cells = ", ".join(f"'{kind.values[place]}'" for place in (own, other, other, other))
            statements.append(f"INSERT INTO {kind.table} VALUES ({number}, {cells})")
        statements.append(f"INSERT INTO {kind.table} VALUES ({len(ROWS)}, NULL, '{kind.values[1]}')")
    return statements


def remove_padding(answer: Answer) -> Answer:
    if answer.oid != PADDED_OID:
        return answer
    return dataclasses.replace(answer, values=tuple(value and value.rstrip() for value in answer.values))


def try_form(servers: Servers, kind: ColumnType, form: str, shows_errors: bool) -> str:
    declared = re.sub(r"\(.*\)", "", kind.name)
    is_built_in = declared.rstrip("[]").isalnum() and psycopg.postgres.types.get(declared)
    if ("{parameter}" in form or "{other}" in form) and not is_built_in:
        return "skipped"
    first, second = (f"'{value}'" for value in kind.values[:2])
    value = form.format(
        literal=second, parameter=f"${declared}{second}", other=f"${declared}{first}", type=kind.name, table=kind.table
    )
    sql = value if value.startswith("SELECT") else f"SELECT {value} FROM {kind.table} ORDER BY id"
    wanted = remove_padding(ask_with_parameters(servers.postgres, sql))
    if wanted.error:
        return "skipped"
    got = ask_with_parameters(servers.mesh, sql)
    verdict = judge_answer(wanted, got)
    case = f"{kind.name}: {form}"
    if verdict in ("same", "another type"):
        return "same"
    if verdict in ("refused", "an error in place of a value"):
        if shows_errors:
            print(f"REFUSED {case} | {got}")
        return "refused"
    if any(re.match(exception, case) for exception in EXCEPTIONS):
        return "known"
    print(f"DIFFERS {case} | PostgreSQL: {wanted} | mesh: {got}", flush=True)
    return "failed"


def describe_parameters(connection: psycopg.Connection, sql: str) -> list[int]:
    connection.pgconn.prepare(b"", sql.encode())
    description = connection.pgconn.describe_prepared(b"")
    return [description.param_type(at) for at in range(description.nparams)]


def try_description(servers: Servers, sql: str) -> str:
    wanted = describe_parameters(servers.postgres, sql)
    got = describe_parameters(servers.mesh, sql)
    if wanted and wanted == got:
        return "same"
    print(f"DIFFERS {sql} | PostgreSQL expects {wanted} | the mesh expects {got}", flush=True)
    return "failed"


def try_binary_arrays(servers: Servers) -> str:
    """The bytes of a result must be those of the type that was described before the values were known."""
    sql = "SELECT %s::uuid[], %s::jsonb[]"
    values = ["{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}", "{1}"]
    wanted, got = (server.execute(sql, values, binary=True).fetchall() for server in (servers.postgres, servers.mesh))
    if wanted == got:
        return "same"
    print(f"DIFFERS {sql} | PostgreSQL: {wanted} | mesh: {got}", flush=True)
    return "failed"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", required=True)
    parser.add_argument("--errors", action="store_true", help="also show what the mesh refuses")
    parser.add_argument("types", nargs="*", help="only these types")
    arguments = parser.parse_args()
    with start_servers(arguments.binary, list_definitions()) as servers:
        counts = collections.Counter(try_description(servers, sql) for sql in DESCRIBED)
        counts[try_binary_arrays(servers)] += 1
        for kind in TYPES:
            if kind.name in arguments.types or not arguments.types:
                print(f"column types: {kind.name}", flush=True)
                counts.update(try_form(servers, kind, form, arguments.errors) for form in FORMS)
    details = f"{counts['refused']} refused, {counts['known']} known to differ"
    print(f"Summary column types: {counts['same']} passed, {counts['failed']} failed ({details})")
    return int(counts["failed"] > 0 or counts["same"] < ANSWERED_MIN * (counts["same"] + counts["refused"]))


if __name__ == "__main__":
    sys.exit(main())
