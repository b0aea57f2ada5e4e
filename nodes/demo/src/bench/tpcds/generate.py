"""Writes the tables of TPC-DS as Parquet files, and prints their names and the 99 queries as JSON.

Usage: generate.py SCALE FOLDER. Needs the packages duckdb and duckdb-extension-tpcds.
"""

import importlib.resources
import json
import sys

import duckdb

scale, folder = sys.argv[1:]
connection = duckdb.connect(config={"autoinstall_known_extensions": False})
package = importlib.resources.files("duckdb_extension_tpcds")
connection.load_extension(str(package / "extensions" / f"v{duckdb.__version__}" / "tpcds.duckdb_extension"))
connection.execute(f"SET enable_progress_bar = false; CALL dsdgen(sf = {float(scale)})")
tables = [table for (table,) in connection.sql("SHOW TABLES").fetchall()]
for table in tables:
    connection.table(table).write_parquet(f"{folder}/{table}.parquet")
queries = connection.sql("SELECT query FROM tpcds_queries() ORDER BY query_nr").fetchall()
print(json.dumps({"tables": tables, "queries": [query.strip().rstrip(";") for (query,) in queries]}))
