"""Attaches a server as `pg`, and prints the types and rows of statements.

Usage: attach.py URL. Its input is a JSON object of statements by name, its output one of results by name.
"""

import json
import sys

import duckdb
import extension


def shown(url: str, statement: str) -> str:
    with extension.connect("postgres_scanner") as connection:
        try:
            connection.execute(f"ATTACH '{url}' AS pg (TYPE postgres)")
            result = connection.sql(statement)
            return "\n".join(map(str, [result.types, *result.project("COLUMNS(*)::VARCHAR").fetchall()]))
        except duckdb.Error as error:
            return f"ERROR {error}"


if __name__ == "__main__":
    print(json.dumps({name: shown(sys.argv[1], statement) for name, statement in json.load(sys.stdin).items()}))
