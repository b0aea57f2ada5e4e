"""Runs the 99 queries of TPC-DS over Parquet files, and compares their rows with DuckDB's: on one node, and in
stages. The data and the queries come from DuckDB's extension. This is a test of results, not a benchmark.

Usage: tpcds.py PATH_TO_GREYLAG [NUMBER ...]
"""

import os
import pathlib
import pickle
import sys
from dataclasses import dataclass

import duck
import node
import psycopg
from programs import Server

sys.path.append(str(pathlib.Path(__file__).parent.parent / "sql"))
import judge

# At this scale 82 queries return rows: ten more than at 0.01, and no fewer than at 0.1.
SCALE = "0.03"
QUERIES, WITH_ROWS_MIN, TABLES = 99, 80, 24
DISTRIBUTIONS = ["never", "always"]


@dataclass
class Query:
    """`groups` are the rows before the LIMIT, in order. Those of one group are ties. `count` rows are due."""

    number: int
    sql: str
    count: int
    groups: list[list[tuple[object, ...]]]


def declare(started: node.Node) -> list[Query]:
    """Generates the tables, and makes them the source `tpcds`."""
    folder, file = started.folder / "tpcds", started.folder / "tpcds.pickle"
    folder.mkdir()
    duck.run("generate.py", SCALE, str(folder), str(file))
    queries = [Query(*result) for result in pickle.loads(file.read_bytes())]
    assert len(queries) == QUERIES and sum(query.count > 0 for query in queries) >= WITH_ROWS_MIN
    started.apply(f"kind: Source\nname: tpcds\nconnector: files\noptions:\n  path: {folder}\n")
    known = "SELECT name FROM system.tables WHERE source = 'tpcds' AND error IS NULL"
    node.wait_for("all tables", lambda: len(ask(started, known).rows) == TABLES)
    return queries


def ask(started: node.Node, sql: str, distribution: str = "auto") -> judge.Answer:
    url = Server(started.ports["postgres"], "greylag", "admin", started.token, "tpcds").url()
    options = f"-c search_path=tpcds -c greylag.distribution={distribution}"
    with psycopg.connect(url, autocommit=True, options=options) as connection:
        return judge.ask_postgres(connection, sql) or judge.Answer(message="the connection or a value was unusable")


def find_difference(query: Query, got: judge.Answer) -> str:
    if got.rows is None:
        return str(got)
    if len(got.rows) != query.count:
        return f"{len(got.rows)} rows instead of {query.count}"
    at = 0
    for group in query.groups:
        lacking, unexpected = judge.left_over(group, got.rows[at : at + len(group)], set())
        if unexpected:
            return f"from row {at + 1}: DuckDB {judge.show(lacking)}, Greylag {judge.show(unexpected)}"
        at += len(group)
        if at >= query.count:
            break
    return ""


def compare(started: node.Node, *numbers: int) -> None:
    """Fails with every query that differs or is refused. Only a long run, or one of chosen queries, has each twice."""
    runs_both = bool(numbers or os.environ.get("GREYLAG_TEST_LONG"))
    differences = []
    for query in declare(started):
        if numbers and query.number not in numbers:
            continue
        for distribution in DISTRIBUTIONS if runs_both else [DISTRIBUTIONS[query.number % 2]]:
            if difference := find_difference(query, ask(started, query.sql, distribution)):
                differences.append(f"query {query.number}, distributed {distribution}: {difference[:600]}")
    assert not differences, "\n" + "\n".join(differences)


if __name__ == "__main__":
    with node.started(sys.argv[1]) as running:
        compare(running, *map(int, sys.argv[2:]))
    print("tpcds: all rows agree")
