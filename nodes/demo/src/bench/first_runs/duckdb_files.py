"""Times first runs in DuckDB for `greylag bench peers`: one JSON object a line in, one out.

Each statement gets a new database, which knows nothing of the files. Starting it is not timed. The argument, if any, is
the endpoint of an S3 store, which needs the package duckdb-extension-httpfs.
"""

import glob
import json
import os
import sys
import time
from urllib.parse import urlparse

import duckdb


def connect_store(connection: duckdb.DuckDBPyConnection, endpoint: str) -> None:
    files = (
        glob.glob(f"{folder}/duckdb_extension_httpfs/**/*.duckdb_extension", recursive=True) for folder in sys.path
    )
    connection.load_extension(next((file for found in files for file in found), "httpfs"))
    url = urlparse(endpoint)
    settings = {
        "s3_endpoint": url.netloc,
        "s3_use_ssl": str(url.scheme == "https"),
        "s3_url_style": "path",
        "s3_region": "us-east-1",
        "s3_access_key_id": os.environ["AWS_ACCESS_KEY_ID"],
        "s3_secret_access_key": os.environ["AWS_SECRET_ACCESS_KEY"],
    }
    for name, value in settings.items():
        connection.execute(f"SET {name} = ?", [value])


def time_statement(sql: str) -> float:
    with duckdb.connect(
        config={"allow_unsigned_extensions": True, "autoinstall_known_extensions": False}
    ) as connection:
        # It would go to the output, among the answers.
        connection.execute("SET enable_progress_bar = false")
        if "'s3://" in sql:
            connect_store(connection, sys.argv[1])
        started = time.perf_counter()
        connection.execute(sql).fetchall()
        return time.perf_counter() - started


print(json.dumps({"version": duckdb.__version__}), flush=True)
for line in sys.stdin:
    try:
        print(json.dumps({"took": time_statement(json.loads(line)["sql"])}), flush=True)
    except duckdb.Error as error:
        print(json.dumps({"error": str(error)}), flush=True)
