"""Runs varied statements, kills and policy changes on three nodes, and checks that nothing grows meanwhile.

In the first quarter any node is killed. Later only the third is, so that the other two can show a leak: their
memory, threads and descriptors in the last quarter must be those of the quarter before. Every answer is compared.
"""

import argparse
import collections
import http.client
import os
import random
import re
import shutil
import sqlite3
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import psycopg

from launcher import Member
from mesh import Mesh

ORDERS = 20_000
CUSTOMERS = 200
# The clerk's policy permits the orders up to one of these ids.
CLERK_LIMITS = (100, 2_000, 7_000)
# Every cache must be full long before the second half.
SETTINGS = "[cache]\nmemory_bytes_max = 1048576\n"
KILLS_MIN = 6
KILL_PAUSE_SECONDS_MAX = 60.0
POLICY_PAUSE_SECONDS = 3.0
SAMPLE_PAUSE_SECONDS = 0.5
# Statements fail only at a node that is down, and during an election.
ANSWERED_SHARE_MIN = 0.8
# How much the median of the last quarter may exceed that of the quarter before: by a share, and by an amount.
GROWTH_MAX = {"memory_mib": (0.05, 16), "threads": (0.0, 6), "descriptors": (0.0, 6)}
# The classes of errors that a lost node may cause: of sources, of the mesh, and of limits and shutdown.
FAULT_CODE = re.compile(r"GL(2004|3\d{3}|4\d{3}|5\d{3})")


class Unanswered(Exception):
    """The statement has failed in a way that a fault explains."""


@dataclass(frozen=True)
class Case:
    sql: str
    # The one value that it returns.
    expected: int


def choose_case(chance: random.Random) -> Case:
    last = chance.randrange(CUSTOMERS, ORDERS)
    ids = range(1, last + 1)
    orders = f"(SELECT * FROM lake.orders WHERE id <= {last})"
    return chance.choice(
        [
            Case(f"SELECT amount FROM lake.orders WHERE id = {last}", last % 97),
            Case(f"SELECT sum(amount) FROM {orders} o", sum(number % 97 for number in ids)),
            Case(f"SELECT count(*) FROM {orders} o JOIN crm.customers c ON c.id = o.customer", last),
            Case(f"SELECT count(*) FROM (SELECT customer FROM {orders} o GROUP BY 1) g", CUSTOMERS),
            Case(f"SELECT max(n) FROM (SELECT row_number() OVER (ORDER BY amount, id) AS n FROM {orders} o) w", last),
            Case(f"SELECT count(DISTINCT md5(id::text)) FROM {orders} o", last),
            Case(f"SELECT count(*) + {last} FROM crm.customers WHERE name LIKE 'customer %'", CUSTOMERS + last),
            Case(f"SELECT count(*) + {last} FROM system.nodes", 3 + last),
        ]
    )


def write_policy(limit: int) -> str:
    return (
        'kind: Policy\nname: clerks\ntext: |\n  @tables("lake.*.orders")\n'
        '  permit (principal in Role::"clerk", action == Action::"select", resource is Row)\n'
        f"  when {{ resource has id && resource.id <= {limit} }};\n"
    )


def declare_sources(mesh: Mesh) -> None:
    lake = mesh.folder / "lake"
    lake.mkdir()
    lines = (f"{number},{number % CUSTOMERS},{number % 97}\n" for number in range(1, ORDERS + 1))
    (lake / "orders.csv").write_text("id,customer,amount\n" + "".join(lines))
    with sqlite3.connect(mesh.folder / "crm.db") as database:
        database.execute("CREATE TABLE customers (id INTEGER PRIMARY KEY, name TEXT)")
        database.executemany("INSERT INTO customers VALUES (?, ?)", ((n, f"customer {n}") for n in range(CUSTOMERS)))
    for name, connector, path in [("lake", "files", lake), ("crm", "sqlite", mesh.folder / "crm.db")]:
        source = f"kind: Source\nname: {name}\nconnector: {connector}\noptions: {{path: {path}}}\nreplicas: 2\n"
        mesh.administer("apply", "-f", "-", stdin=source)
    for node in mesh.nodes:
        mesh.wait_for_value(node, "SELECT count(*) FROM lake.orders o JOIN crm.customers c USING (id)", "199")
    mesh.administer("apply", "-f", "-", stdin=write_policy(CLERK_LIMITS[0]))


def measure(node: Member) -> dict[str, int]:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{node.pid}/status").read_text().splitlines())
    return {
        "memory_mib": int(status["RssAnon"].split()[0]) // 1024,
        "threads": int(status["Threads"]),
        "descriptors": len(os.listdir(f"/proc/{node.pid}/fd")),
    }


def classify(message: str) -> Exception:
    has_other_code = re.search(r"GL\d{4}", message) and not FAULT_CODE.search(message)
    return AssertionError(message) if has_other_code else Unanswered(message)


class Soak:
    def __init__(self, mesh: Mesh, seconds: float, seed: int) -> None:
        self.mesh = mesh
        self.seconds = seconds
        self.seed = seed
        self.clerk_key = mesh.administer("key", "create", "user:clerk", "--role", "clerk", "--scope", "query").strip()
        self.ended = threading.Event()
        self.lock = threading.Lock()
        self.counts: collections.Counter[str] = collections.Counter()
        self.failures: list[str] = []
        # For each quarter of the run, the samples of each surviving node.
        self.samples: dict[tuple[int, str], list[dict[str, int]]] = collections.defaultdict(list)
        self.began = time.monotonic()

    def find_quarter(self) -> int:
        return min(3, int(4 * (time.monotonic() - self.began) / self.seconds))

    def count(self, name: str) -> None:
        with self.lock:
            self.counts[name] += 1

    def ask_over_postgres(self, node: Member, chance: random.Random) -> None:
        with self.mesh.connect(node) as connection:
            for _ in range(5):
                case = choose_case(chance)
                assert connection.execute(case.sql.encode()).fetchall() == [(case.expected,)], case
            try:
                connection.execute("SELECT 1 / (id - id) FROM lake.orders")
            except psycopg.DataError:
                return
            raise AssertionError("a division by zero has succeeded")

    def ask_as_clerk(self, node: Member, chance: random.Random) -> None:
        with self.mesh.connect(node, self.clerk_key, "clerk") as connection:
            rows = connection.execute("SELECT count(*), max(id) FROM lake.orders").fetchall()
        assert rows in [[(limit, limit)] for limit in CLERK_LIMITS], rows

    def ask_over_http(self, node: Member, chance: random.Random) -> None:
        case = choose_case(chance)
        with self.mesh.request(node, "/v1/sql?format=csv", case.sql) as response:
            text = response.read().decode()
            if response.status != 200:
                raise classify(text)
        assert text.split()[1:] == [str(case.expected)], (case, text)

    def ask_over_flight(self, node: Member, chance: random.Random) -> None:
        case = choose_case(chance)
        done = self.mesh.run(node, "sql", "--format", "csv", "-c", case.sql)
        if done.returncode != 0:
            raise classify(done.stderr)
        assert done.stdout.split()[1:] == [str(case.expected)], (case, done.stdout)

    def abandon_result(self, node: Member, chance: random.Random) -> None:
        sql = f"SELECT a.id + {chance.randrange(ORDERS)} FROM lake.orders a, crm.customers b"
        with self.mesh.request(node, "/v1/sql?format=csv", sql) as response:
            response.read(1000)

    def keep_asking(self, number: int) -> None:
        chance = random.Random(f"{self.seed} {number}")
        ways = [self.ask_over_postgres, self.ask_as_clerk, self.ask_over_http, self.ask_over_flight]
        while not self.ended.is_set():
            ask = self.abandon_result if chance.random() < 0.05 else chance.choice(ways)
            try:
                ask(chance.choice(self.mesh.nodes), chance)
                self.count("answered")
            except (Unanswered, OSError, http.client.HTTPException, psycopg.Error) as error:
                if isinstance(classify(str(error)), AssertionError):
                    raise
                self.count("unanswered")
                self.ended.wait(0.2)

    def keep_changing_policies(self) -> None:
        chance = random.Random(self.seed)
        while not self.ended.wait(POLICY_PAUSE_SECONDS):
            policy = write_policy(chance.choice(CLERK_LIMITS))
            if self.mesh.run(chance.choice(self.mesh.nodes), "apply", "-f", "-", stdin=policy).returncode == 0:
                self.count("policy changes")

    def keep_sampling(self) -> None:
        while not self.ended.wait(SAMPLE_PAUSE_SECONDS):
            quarter = self.find_quarter()
            if quarter >= 2:
                for node in self.mesh.nodes[:2]:
                    self.samples[quarter, node.name].append(measure(node))

    def keep_killing(self) -> None:
        """Runs on the main thread, because a node ends with the thread that has started it."""
        chance = random.Random(self.seed)
        pause = min(KILL_PAUSE_SECONDS_MAX, self.seconds / KILLS_MIN / 2)
        while not self.ended.wait(pause) and time.monotonic() - self.began < self.seconds:
            assert all(node.is_running() for node in self.mesh.nodes), "a node has ended by itself"
            # The survivors get the second quarter to fill their caches.
            node = chance.choice(self.mesh.nodes) if self.find_quarter() == 0 else self.mesh.nodes[2]
            node.kill()
            self.count("kills")
            self.ended.wait(chance.uniform(0, 3))
            node.start()
            self.mesh.wait_for_value(node, "SELECT count(*) FROM system.nodes WHERE status = 'up'", "3")

    def record_failure(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 - The report names whatever has ended the run.
            self.failures.append(repr(error))
            self.ended.set()

    def run(self) -> None:
        works = [lambda: self.keep_asking(1), lambda: self.keep_asking(2), self.keep_changing_policies]
        threads = [threading.Thread(target=self.record_failure, args=[work]) for work in [*works, self.keep_sampling]]
        for thread in threads:
            thread.start()
        try:
            self.record_failure(self.keep_killing)
        finally:
            self.ended.set()
            for thread in threads:
                thread.join()

    def judge(self) -> None:
        print(", ".join(f"{count} {name}" for name, count in sorted(self.counts.items())))
        if self.failures:
            return
        if self.counts["answered"] < ANSWERED_SHARE_MIN * (self.counts["answered"] + self.counts["unanswered"]):
            self.failures.append("too few statements were answered")
        self.failures += [f"no {name}" for name in ("answered", "kills", "policy changes") if not self.counts[name]]
        for node in self.mesh.nodes[:2]:
            for name, (share, amount) in GROWTH_MAX.items():
                before = statistics.median(sample[name] for sample in self.samples[2, node.name])
                after = statistics.median(sample[name] for sample in self.samples[3, node.name])
                print(f"{node.name}: {name} {before:g}, then {after:g}")
                if after > before * (1 + share) + amount:
                    self.failures.append(f"{node.name}: {name} has grown from {before:g} to {after:g}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    if arguments.minutes < 1:
        parser.error("--minutes must be at least 1")
    folder = Path(tempfile.mkdtemp(prefix="greylag-soak."))
    mesh = Mesh(arguments.binary, folder, 3, SETTINGS)
    declare_sources(mesh)
    soak = Soak(mesh, 60 * arguments.minutes, arguments.seed)
    soak.run()
    for node in mesh.nodes:
        node.kill()
    soak.judge()
    if soak.failures:
        sys.exit("\n".join([*soak.failures, f"the nodes' files are in {folder}"]))
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
