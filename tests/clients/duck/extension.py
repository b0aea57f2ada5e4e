"""Opens DuckDB with an extension from an installed package. DuckDB itself downloads nothing."""

import importlib.resources

import duckdb


def connect(extension: str) -> duckdb.DuckDBPyConnection:
    connection = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
    folder = importlib.resources.files(f"duckdb_extension_{extension}") / "extensions" / f"v{duckdb.__version__}"
    connection.load_extension(str(folder / f"{extension}.duckdb_extension"))
    connection.execute("SET timezone = 'UTC'; SET enable_progress_bar = false")
    return connection
