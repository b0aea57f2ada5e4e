"""Writes the tables of TPC-DS as Parquet files, and its queries with DuckDB's results as a pickled list.

Usage: generate.py SCALE FOLDER FILE

A query's ORDER BY may leave ties, and its LIMIT may cut through them. So a result is the number of rows that are due,
and all rows without the LIMIT, as a list of groups whose rows may come in any order.
"""

import collections
import pathlib
import pickle
import re
import sys

import duckdb
import extension

Row = tuple[object, ...]


def is_ordered(query: str) -> bool:
    """Whether the outermost query sorts."""
    while (outer := re.sub(r"\([^()]*\)", " ", query)) != query:
        query = outer
    return re.search(r"\bORDER\s+BY\b", query, re.IGNORECASE) is not None


def group_ties(connection: duckdb.DuckDBPyConnection, query: str) -> list[list[Row]]:
    """Breaks ties upwards and downwards. A group ends where both orders have returned the same rows."""
    if not is_ordered(query):
        return [connection.sql(query).fetchall()]
    positions = range(1, len(connection.sql(query).columns) + 1)
    up, down = (
        connection.sql(query + "".join(f", {at} {way}" for at in positions)).fetchall() for way in ("ASC", "DESC")
    )
    groups: list[list[Row]] = []
    ahead: collections.Counter[Row] = collections.Counter()
    for one, other in zip(up, down, strict=True):
        if not any(ahead.values()):
            groups.append([])
            ahead.clear()
        groups[-1].append(one)
        ahead[one] += 1
        ahead[other] -= 1
    return groups


def main(scale: str, folder: str, file: str) -> None:
    connection = extension.connect("tpcds")
    connection.execute(f"CALL dsdgen(sf = {float(scale)})")
    for (table,) in connection.sql("SHOW TABLES").fetchall():
        connection.table(table).write_parquet(f"{folder}/{table}.parquet")
    # PostgreSQL's rules. With one thread, sums of doubles are the same in each run.
    connection.execute("SET integer_division = true; SET default_null_order = 'postgres'; SET threads = 1")
    results = []
    for number, text in connection.sql("FROM tpcds_queries() ORDER BY 1").fetchall():
        query = text.strip().rstrip(";").strip()
        limit = re.search(r"\bLIMIT\s+(\d+)$", query, re.IGNORECASE)
        groups = group_ties(connection, query[: limit.start()] if limit else query)
        count = sum(map(len, groups))
        results.append((number, query, min(count, int(limit[1])) if limit else count, groups))
    pathlib.Path(file).write_bytes(pickle.dumps(results))


if __name__ == "__main__":
    main(*sys.argv[1:])
