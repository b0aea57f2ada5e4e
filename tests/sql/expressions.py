"""Nests the functions, operators and casts of `expressions.txt` in each other, and compares the results with PostgreSQL's.

One call can be right alone, and still hand the next one a value of another type. The expressions read a table of
PostgreSQL or its copy in Parquet, in the clauses that the mesh computes itself and in those that it pushes down.
"""

import argparse
import collections
import contextlib
import dataclasses
import os
import pathlib
import random
import re
import secrets
import sys
from collections.abc import Iterator, Sequence

import psycopg
import pyarrow
import pyarrow.parquet
from answers import Answer, ask, connect_to_mesh
from functions import ZONE, judge_answer

sys.path.insert(0, str(pathlib.Path(__file__).parent.parent / "clients"))
import node

URL_VARIABLE = "GREYLAG_TEST_POSTGRES_URL"
OPERAND = re.compile(r"\{(\w+)\}")
PARAMETER = re.compile(r"\$([\w\[\]]+)'([^']*)'")
NUMBERS = ["integer", "decimal", "double"]
DEPTH_MAX = 3
LEAF_CHANCE = 0.3
# A run fails if it compares a smaller part of its statements.
COMPARED_MIN = 0.75
PROGRESS_STATEMENTS = 1000
COLUMNS = {
    "id int": pyarrow.int32(),
    "s smallint": pyarrow.int16(),
    "i int": pyarrow.int32(),
    "b bigint": pyarrow.int64(),
    "n numeric(6,2)": pyarrow.decimal128(6, 2),
    "m numeric(18,4)": pyarrow.decimal128(18, 4),
    "f float8": pyarrow.float64(),
    "r real": pyarrow.float32(),
    "t text": pyarrow.string(),
    "u varchar(9)": pyarrow.string(),
    "p boolean": pyarrow.bool_(),
    "d date": pyarrow.date32(),
    "l timestamp": pyarrow.timestamp("us"),
    "z timestamptz": pyarrow.timestamp("us", "UTC"),
    "c time": pyarrow.time64("us"),
    "a int[]": pyarrow.list_(pyarrow.int32()),
    "w numeric(38,0) GENERATED ALWAYS AS (i) STORED": pyarrow.decimal128(38, 0),
}
ROWS = [
    "1, 1, 1, 1, 1, 1, 1, 1, 'a', 'a', true, '2024-03-31', '2024-03-31', '2024-03-30 23:00Z', '00:00', '{1}'",
    "2, 2, -3, 7, 2.5, -0.125, -2.5, 0.5, 'Ab c', '%b_c', false, '2024-01-31', '2024-02-29 12:30:15.5', NULL, '12:30', '{}'",
    "3, NULL, 7, 0, -7.25, NULL, 3.5, NULL, '', ' 1 ', NULL, '2023-12-31', NULL, '2024-10-26 12:00Z', NULL, '{2,NULL,2}'",
    "4, -5, NULL, 2, 0, 99.5, NULL, 2, NULL, 'b', true, NULL, '2023-12-31 23:59:59', '2023-12-31 23:30Z', '23:59', NULL",
    "5, 0, 0, NULL, NULL, 0.5, 0, -1.5, 'aba', NULL, false, '2024-02-29', '2024-10-27', '2024-02-29Z', '06:00', '{3,1,0}'",
    "6",
]
PLAIN = "SELECT {value} FROM {table} ORDER BY id"
# The statements for an expression of each kind, beside the plain one.
STATEMENTS = {
    "T": [
        "SELECT max({value}) FROM {table} GROUP BY id ORDER BY id",
        "SELECT min(id) FROM {table} GROUP BY coalesce({value}) ORDER BY 1",
        "SELECT id FROM (SELECT id, {value} AS x FROM {table}) s ORDER BY x, id LIMIT 4",
        "SELECT lag({value}) OVER (ORDER BY id) FROM {table} ORDER BY id",
        "WITH s AS (SELECT id, {value} AS x FROM {table}) SELECT count(*) FROM s JOIN s AS t USING (x)",
    ],
    "boolean": 4 * ["SELECT id FROM {table} WHERE {value} ORDER BY id"],
    "integer": 2 * ["SELECT (sum({value}) / 4)::float8 FROM {table}"],
    "decimal": [
        "SELECT sum({value}) FROM {table}",
        "SELECT round(avg({value}), 6) FROM {table}",
        "SELECT {value} FROM {table} UNION SELECT 0.25 ORDER BY 1",
    ],
}


@dataclasses.dataclass(frozen=True)
class Expression:
    kind: str
    sql: str
    operands: list["Expression"]


def read_forms() -> dict[str, list[str]]:
    forms = collections.defaultdict(list)
    for line in pathlib.Path(__file__).with_suffix(".txt").read_text().splitlines():
        if line and not line.startswith("#"):
            kind, listed = line.split(": ", 1)
            forms[kind] += listed.split(" ; ")
    generic = forms.pop("T")
    return {kind: own + [form.replace("{T}", f"{{{kind}}}") for form in generic] for kind, own in forms.items()}


FORMS = read_forms()
LIKELY_KINDS = [*FORMS, "boolean", "boolean", "integer", "decimal"]


def generate(chance: random.Random, kind: str, depth: int) -> Expression:
    is_leaf = depth == DEPTH_MAX or (depth > 0 and chance.random() < LEAF_CHANCE)
    form = chance.choice([form for form in FORMS[kind] if (OPERAND.search(form) is None) == is_leaf])
    any_kind = chance.choice(list(FORMS))
    operands = []

    def fill(operand: re.Match[str]) -> str:
        wanted = {"T": any_kind, "number": chance.choice(NUMBERS)}.get(operand[1], operand[1])
        operands.append(generate(chance, wanted, depth + 1))
        return operands[-1].sql

    return Expression(kind, OPERAND.sub(fill, form), operands)


def ask_with_parameters(connection: psycopg.Connection, sql: str) -> Answer:
    """Sends each `$type'text'` as a parameter. Equal ones share their placeholder."""
    parameters = list(dict.fromkeys(PARAMETER.findall(sql)))
    numbered = PARAMETER.sub(lambda found: f"${parameters.index(found.groups()) + 1}", sql)
    return ask(connection, numbered, parameters)[0]


@dataclasses.dataclass(frozen=True)
class Servers:
    postgres: psycopg.Connection
    mesh: psycopg.Connection

    def compare(self, statement: str, value: Expression, source: str) -> tuple[str, str]:
        """Returns the verdict, and the statement with both answers."""
        wanted = ask_with_parameters(self.postgres, statement.format(value=value.sql, table="sample"))
        if wanted.error:
            return "skipped", ""
        sql = statement.format(value=value.sql, table=f"{source}.sample")
        got = ask_with_parameters(self.mesh, sql)
        verdict = judge_answer(wanted, got)
        if verdict == "refused" and "GL1005" not in got.error:
            verdict = "an error in place of a value"
        # A choice among values of JSON is documented to be a text.
        if verdict == "another type" and value.kind in ("json", "jsonb"):
            verdict = "same"
        return verdict, f"{sql} | PostgreSQL: {wanted} | mesh: {got}"

    def reduce(self, statement: str, value: Expression, source: str) -> str | None:
        """Describes the innermost operand that differs, or else the expression. `None` if that does not differ."""
        verdict, description = self.compare(statement, value, source)
        if verdict in ("same", "skipped", "refused"):
            return None
        smaller = [(simpler, operand) for operand in value.operands for simpler in (PLAIN, statement)]
        if statement != PLAIN:
            smaller.append((PLAIN, value))
        reduced = (self.reduce(simpler, part, source) for simpler, part in smaller)
        return next(filter(None, reduced), f"{verdict}: {description}")


def create_table(postgres: psycopg.Connection, copy: pathlib.Path) -> None:
    postgres.execute(f"CREATE TABLE sample ({', '.join(COLUMNS)})")
    for row in ROWS:
        postgres.execute(f"INSERT INTO sample VALUES ({row})")
    fields = pyarrow.schema([(column.split()[0], arrow_type) for column, arrow_type in COLUMNS.items()])
    records = [dict(zip(fields.names, row, strict=True)) for row in postgres.execute("TABLE sample")]
    copy.parent.mkdir()
    pyarrow.parquet.write_table(pyarrow.Table.from_pylist(records, fields), copy)


@contextlib.contextmanager
def start_servers(binary: str, definitions: Sequence[str] = ()) -> Iterator[Servers]:
    """`definitions` are statements that make further tables in PostgreSQL."""
    schema = f"expressions_{secrets.token_hex(6)}"
    zone = f"-c timezone={ZONE}"
    postgres = psycopg.connect(os.environ[URL_VARIABLE], autocommit=True, options=f"{zone} -c search_path={schema}")
    with postgres, node.started(binary) as started:
        postgres.execute(f"CREATE SCHEMA {schema}")
        try:
            folder = started.folder
            create_table(postgres, folder / "parquet" / "sample.parquet")
            for definition in definitions:
                postgres.execute(definition)
            (folder / "url").write_text(os.environ[URL_VARIABLE])
            started.apply(
                f"kind: Source\nname: pg\nconnector: postgres\noptions: {{ url: 'file:{folder}/url', schemas: {schema} }}",
                f"kind: Source\nname: parquet\nconnector: files\noptions: {{ path: '{folder}/parquet' }}",
            )
            with connect_to_mesh(started.ports["postgres"], started.token, zone) as mesh:
                node.wait_for("the tables", lambda: mesh.execute("SELECT 1 FROM pg.sample a, parquet.sample b"))
                yield Servers(postgres, mesh)
        finally:
            postgres.execute(f"DROP SCHEMA {schema} CASCADE")


def try_seed(servers: Servers, seed: int) -> str:
    chance = random.Random(seed)
    value = generate(chance, chance.choice(LIKELY_KINDS), 0)
    statement = chance.choice([PLAIN, PLAIN, *STATEMENTS["T"], *STATEMENTS.get(value.kind, [])])
    source = chance.choice(["pg", "parquet"])
    verdict, _ = servers.compare(statement, value, source)
    if verdict in ("same", "skipped", "refused"):
        return verdict
    print(f"DIFFERS seed {seed}, {servers.reduce(statement, value, source)}", flush=True)
    return "failed"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", required=True)
    parser.add_argument("--seed", type=int, default=0, help="of the first statement")
    parser.add_argument("--statements", type=int, default=1000)
    arguments = parser.parse_args()
    counts: collections.Counter[str] = collections.Counter()
    with start_servers(arguments.binary) as servers:
        for done in range(arguments.statements):
            counts[try_seed(servers, arguments.seed + done)] += 1
            if counts.total() % PROGRESS_STATEMENTS == 0:
                print(f"expressions: {counts.total()} of {arguments.statements}", flush=True)
    details = f"{counts['refused']} refused, {counts['skipped']} fail in PostgreSQL"
    print(f"Summary expressions: {counts['same']} passed, {counts['failed']} failed ({details})")
    return int(counts["failed"] > 0 or counts["same"] < COMPARED_MIN * arguments.statements)


if __name__ == "__main__":
    sys.exit(main())
