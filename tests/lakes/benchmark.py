"""Measures stored tables on one node: the lag of a followed table, a rewritten statement, and `CREATE TABLE AS`.

    PYTHONPATH=../harness python benchmark.py BINARY [--only following,rewriting,writing] [--rows N] [--seconds N]

It starts a PostgreSQL of its own, and needs the packages of `requirements.txt`.
"""

import argparse
import math
import random
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import duckdb
import psycopg

from launcher import DevNode, run_command
from postgres_server import PostgresServer, find_programs
from processes import HOST, wait_for

CHANGES_PER_SECOND = 1_000
CHANGES_PER_TRANSACTION = 10
# The share of updates that go to any row. The others go to the newest rows.
SCATTERED_SHARE = 0.1
NEWEST_ROWS = 5_000
ROUNDS = 5
SETUP_SECONDS = 1_800
ORDERS = """SELECT n AS id, date '2020-01-01' + (n / 4000)::int AS day, 'region ' || n % 20 AS region,
    (n % 9973 / 100.0)::numeric(9, 2) AS total, md5(n::text) AS note FROM generate_series(1::bigint, {}) AS given (n)"""
DASHBOARD = "SELECT region, sum(total), count(*) FROM shop.orders WHERE day >= '2020-01-10' GROUP BY 1 ORDER BY 1"


@dataclass(frozen=True)
class Bench:
    database: PostgresServer
    node: DevNode
    session: psycopg.Connection
    folder: Path

    def read_value(self, sql: str) -> object:
        row = self.session.execute(sql.encode()).fetchone()
        return row and row[0]

    def declare_view(self, name: str, rest: str) -> None:
        self.session.execute(f"CREATE MATERIALIZED VIEW {name} {rest}".encode())
        self.session.execute(f"REFRESH MATERIALIZED VIEW {name}".encode())


def time_call(call: Callable[[], object]) -> float:
    began = time.monotonic()
    call()
    return time.monotonic() - began


def report_ratio(name: str, other: str, pairs: list[tuple[float, float]]) -> None:
    own, foreign = (statistics.median(times) for times in zip(*pairs, strict=True))
    first = pairs[0][0] / pairs[0][1]
    print(f"{name}: {own:.3f} s, {other} {foreign:.3f} s; {own / foreign:.2f}x, and {first:.2f}x in the first run")


def write_changes(database: PostgresServer, rows: int, commits: list[float], stopped: threading.Event) -> None:
    """Each transaction inserts as many rows as it updates. The time of its commit is appended to `commits`."""
    dice = random.Random(1)
    inserts = CHANGES_PER_TRANSACTION // 2
    began = time.monotonic()
    with database.connect() as connection:
        while not stopped.wait(began + len(commits) * CHANGES_PER_TRANSACTION / CHANGES_PER_SECOND - time.monotonic()):
            newest = rows + len(commits) * inserts
            reaches = [newest if dice.random() < SCATTERED_SHARE else min(newest, NEWEST_ROWS) for _ in range(inserts)]
            updated = ", ".join(str(newest - dice.randrange(reach)) for reach in reaches)
            connection.execute(
                f"INSERT INTO followed (id, note) SELECT n, md5(n::text) FROM generate_series({newest + 1}, "
                f"{newest + inserts}) n; UPDATE followed SET total = coalesce(total, 0) + 1 WHERE id IN ({updated})".encode()
            )
            commits.append(time.monotonic())


def measure_following(bench: Bench, rows: int, seconds: int) -> None:
    bench.declare_view("copy", "FOLLOW AS SELECT * FROM shop.followed")
    commits: list[float] = []
    lags: list[float] = []
    stopped = threading.Event()
    writer = threading.Thread(target=write_changes, args=(bench.database, rows, commits, stopped))
    writer.start()
    newest = rows
    try:
        for tenth in range(1, 11):
            end = time.monotonic() + seconds / 10
            earlier_count = len(lags)
            while time.monotonic() < end:
                newest = int(str(bench.read_value(f"SELECT max(id) FROM views.copy WHERE id >= {newest}")))
                visible = (newest - rows) // (CHANGES_PER_TRANSACTION // 2)
                lags += [time.monotonic() - committed for committed in commits[len(lags) : visible]]
                time.sleep(0.05)
            files = [file.stat().st_size for file in (bench.folder / "marts/copy").rglob("*") if file.is_file()]
            memory = bench.node.measure_peak_bytes() >> 20
            print(
                f"  {tenth * seconds // 10} s: {len(files)} files of {sum(files) >> 20} MiB, peak memory {memory} MiB, "
                f"longest lag {max(lags[earlier_count:], default=math.inf):.2f} s"
            )
    finally:
        stopped.set()
        writer.join()
    lags += [time.monotonic() - committed for committed in commits[len(lags) :]]
    percentiles = statistics.quantiles(lags, n=100)
    rate = len(commits) * CHANGES_PER_TRANSACTION / seconds
    print(
        f"following: {rate:.0f} changes a second; half within {percentiles[49]:.2f} s, 99 % within {percentiles[98]:.2f} s"
    )
    bench.session.execute("DROP MATERIALIZED VIEW copy")


def measure_rewriting(bench: Bench) -> None:
    def run(switch: str) -> float:
        bench.session.execute(f"SET greylag.rewrite = {switch}".encode())
        return time_call(lambda: bench.session.execute(DASHBOARD).fetchall())

    def count_scans() -> int:
        return bench.database.read_log().count('"orders"')

    query = "SELECT day, region, sum(total) AS revenue, count(*) AS n FROM shop.orders GROUP BY 1, 2"
    bench.declare_view("daily", f"USABLE WITHIN 1 hour AS {query}")
    pairs = [(run("on"), run("off")) for _ in range(ROUNDS)]
    report_ratio("rewriting", "at the source", pairs)
    bench.database.run("ALTER SYSTEM SET log_statement = 'all'")
    bench.database.run("SELECT pg_reload_conf()")
    run("on")
    rewritten = count_scans()
    run("off")
    print(
        f"  PostgreSQL has logged {rewritten} statements over the table, and {count_scans() - rewritten} without rewriting"
    )


def measure_writing(bench: Bench) -> None:
    def create(number: int) -> object:
        return bench.session.execute(f"CREATE TABLE marts.t{number} AS SELECT * FROM files.orders".encode())

    def copy(number: int) -> object:
        return duckdb.connect().execute(
            f"COPY (FROM '{bench.folder}/files/orders.parquet') TO '{bench.folder}/{number}.parquet'"
        )

    pairs = [(time_call(partial(create, number)), time_call(partial(copy, number))) for number in range(ROUNDS)]
    report_ratio("CREATE TABLE AS", "DuckDB's COPY", pairs)


def start(stack: ExitStack, binary: Path, rows: int, followed_rows: int) -> Bench:
    database = PostgresServer(find_programs() or sys.exit("PostgreSQL is not installed"))
    stack.callback(database.remove)
    database.run("ALTER SYSTEM SET wal_level = logical")
    database.restart()
    for table, count in [("orders", rows), ("followed", followed_rows)]:
        print(f"loading {count} rows")
        database.run(f"CREATE TABLE {table} AS {ORDERS.format(count)}; ALTER TABLE {table} ADD PRIMARY KEY (id)")
    database.run("CREATE PUBLICATION greylag FOR TABLE followed")
    database.run("VACUUM ANALYZE")

    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    for name in ["files", "marts"]:
        (folder / name).mkdir()
    duckdb.execute(f"COPY ({ORDERS.format(rows)}) TO '{folder}/files/orders.parquet'")
    (folder / "url").write_text(database.locate("postgres"))
    sources = [
        f'name: shop, connector: postgres, options: {{url: "file:{folder}/url"}}',
        f'name: files, connector: files, options: {{path: "{folder}/files"}}',
        f'name: marts, connector: delta, options: {{path: "{folder}/marts", writable: true}}',
    ]
    (folder / "sources.yaml").write_text("\n---\n".join(f"{{kind: Source, {source}}}" for source in sources))
    node = DevNode(binary, folder, "sources.allow_writes = true\n")
    stack.callback(node.kill)
    token = node.wait_for_admin_token()
    apply = ["apply", "-f", str(folder / "sources.yaml")]
    node.wait_for("the sources", lambda: run_command(binary, node.ports["flight"], token, apply).returncode == 0)
    address = f"host={HOST} port={node.ports['postgres']} dbname=greylag user=admin password={token}"
    session = stack.enter_context(psycopg.connect(address, autocommit=True))
    session.execute(f"SET greylag.cache = off; SET greylag.timeout_ms = {SETUP_SECONDS * 1000}".encode())
    bench = Bench(database, node, session, folder)
    wait_for(
        "their tables", lambda: bench.read_value("SELECT count(*) FROM system.sources WHERE status = 'ready'") == 3
    )
    return bench


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--only", default="following,rewriting,writing")
    parser.add_argument("--rows", type=int, default=6_000_000)
    parser.add_argument("--followed-rows", type=int, default=1_000_000)
    parser.add_argument("--seconds", type=int, default=1_200)
    arguments = parser.parse_args()
    with ExitStack() as stack:
        bench = start(stack, arguments.binary, arguments.rows, arguments.followed_rows)
        measures: dict[str, Callable[[], None]] = {
            "following": lambda: measure_following(bench, arguments.followed_rows, arguments.seconds),
            "rewriting": lambda: measure_rewriting(bench),
            "writing": lambda: measure_writing(bench),
        }
        for name in arguments.only.split(","):
            measures[name]()


if __name__ == "__main__":
    main()
