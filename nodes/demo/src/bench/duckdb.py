"""Runs statements in DuckDB for `greylag bench peers`: one JSON object a line in, one out.

It reads the same tables in the same places: lineitem from Parquet, the others through DuckDB's scanners for PostgreSQL
and MySQL. Needs the packages duckdb, duckdb-extension-postgres-scanner and duckdb-extension-mysql-scanner.
"""

import glob
import json
import sys
import time
from urllib.parse import unquote, urlparse

import duckdb

LAKE, POSTGRES, MYSQL = sys.argv[1:4]
PLACES = {"pg.public": ["customer", "orders", "nation", "region"], "my": ["part", "partsupp", "supplier"]}


def load(connection, extension):
    for folder in sys.path:
        for file in glob.glob(f"{folder}/duckdb_extension_{extension}/**/*.duckdb_extension", recursive=True):
            connection.execute(f"load '{file}'")
            return
    connection.execute(f"load {extension}")


def connected():
    connection = duckdb.connect(config={"allow_unsigned_extensions": True, "autoinstall_known_extensions": False})
    load(connection, "postgres_scanner")
    load(connection, "mysql_scanner")
    connection.execute(f"attach '{POSTGRES}' as pg (type postgres, read_only)")
    url = urlparse(MYSQL)
    parts = {"host": url.hostname, "port": url.port, "user": url.username, "password": unquote(url.password or ""),
             "database": url.path.strip("/")}
    text = " ".join(f"{name}={value}" for name, value in parts.items() if value)
    connection.execute(f"attach '{text}' as my (type mysql, read_only)")
    # It would go to the output, among the answers.
    connection.execute("set enable_progress_bar = false")
    for setting in ("pg_experimental_filter_pushdown", "mysql_experimental_filter_pushdown", "parquet_metadata_cache"):
        try:
            connection.execute(f"set {setting} = true")
        except duckdb.Error:
            pass
    for schema, tables in PLACES.items():
        for table in tables:
            connection.execute(f"create view {table} as from {schema}.{table}")
    connection.execute(f"create view lineitem as from read_parquet('{LAKE}/lineitem.parquet')")
    return connection


def main():
    connection = connected()
    print(json.dumps({"version": duckdb.__version__}), flush=True)
    for line in sys.stdin:
        sql = json.loads(line)["sql"]
        try:
            started = time.perf_counter()
            result = connection.execute(sql)
            table = result.to_arrow_table() if hasattr(result, "to_arrow_table") else result.fetch_arrow_table()
            took = time.perf_counter() - started
            answer = {"took": took, "rows": table.num_rows}
        except duckdb.Error as error:
            answer = {"error": str(error)}
        print(json.dumps(answer), flush=True)


main()
