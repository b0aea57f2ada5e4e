"""Compares a binary's results with PostgreSQL: the cases of `cases/`, then random statements. See README.md."""

import argparse
import collections
import concurrent.futures
import dataclasses
import itertools
import pathlib
import random
import re
import sys
import tempfile
import threading
import time
import zlib

import document
import judge
import places
import sources
import suite
from generate import Generator, filled
from reduce import reduce

WORKERS = 3
STATEMENTS = 2000
REDUCED_MAX = 20  # Per run, at 5 seconds each: a bug that affects many statements must not take all of the time.


class Tally:
    """Counts verdicts, and prints each difference as soon as it is found."""

    def __init__(self, out):
        self.counts, self.notes, self.refusals, self.open, self.shapes = (collections.Counter() for _ in range(5))
        self.out, self.lock = out, threading.Lock()

    def add(self, verdict):
        with self.lock:
            self.counts[verdict.kind] += 1
            for note in verdict.notes:
                self.notes[note] += 1
            if verdict.kind == "refused":
                self.refusals[reason(verdict.why)] += 1
            if verdict.kind == "open":
                self.open[verdict.why] += 1
            if verdict.kind == "lenient":
                self.notes[f"rows where PostgreSQL reports: {reason(verdict.why)}"] += 1

    def say(self, where, sql, wanted, got, verdict, more=""):
        """Prints a difference as one line."""
        why = "" if got.rows is None else f" | {verdict.why}"
        line = f"DIFFERS [{where}] {sql} | PostgreSQL: {wanted} | mesh: {got}{why}{more}"
        print(line.replace("\n", " "), file=self.out, flush=True)

    def is_new(self, sql):
        """Whether this is the first statement of its shape."""
        shape = re.sub(r"\b[a-z]+\d*\.|'[^']*'|\d+", "", sql)
        with self.lock:
            self.shapes[shape] += 1
            return self.shapes[shape] == 1

    def report(self):
        for title, counter in (("refused", self.refusals), ("open", self.open), ("noted", self.notes)):
            for text, count in counter.most_common(40):
                print(f"{title} {count:5}  {text}")
        failed, refused, known = (self.counts[kind] for kind in ("different", "refused", "open"))
        print(
            f"Summary sql: {self.counts.total() - failed} passed, {failed} failed ({refused} refused, {known} open)",
            flush=True,
        )
        return failed


def reason(message):
    """An error's message without the parts that depend on the statement."""
    message = re.sub(r"^.*?(GL\d{4}\b:?)", r"\1", message)
    return re.sub(r"\d+", "N", re.sub(r"[`'\"].*?[`'\"]", "..", message))[:140]


class Local(threading.local):
    """The connections of one thread."""

    def __init__(self, node):
        self.postgres, self.mesh = sources.postgres(), node.connect()


class Suite:
    """Runs cases with some or all placements of their tables."""

    def __init__(self, node, tables, chosen, tally):
        self.local, self.mentions = Local(node), places.Mentions(tables)
        self.chosen, self.tally = chosen, tally

    def run(self, case):
        wanted = suite.expected(self.local.postgres, case)
        if wanted is None:
            return
        ordered = judge.is_ordered(case.rows or case.sql)
        parameters = suite.bound(self.local.postgres, case)
        differing = {}
        for place, sql in self.placed(case):
            got = judge.ask_mesh(self.local.mesh, sql, parameters)
            verdict = judge.compare(wanted, got, ordered)
            if verdict.kind == "different" and places.is_wider(place, wanted):
                verdict = judge.Verdict("same", notes={"SQLite's integers have 64 bits"})
            case.outcomes[str(place)] = verdict
            if verdict.kind == "different" and case.open:
                verdict = judge.Verdict("open", case.open)
            self.tally.add(verdict)
            if verdict.kind == "different":
                differing.setdefault(got.code or verdict.why, []).append((str(place), sql, got, verdict))
        for same in differing.values():
            _, sql, got, verdict = same[0]
            self.tally.say(f"{case.where} {' | '.join(place for place, *_ in same)}", sql, wanted, got, verdict)

    def placed(self, case):
        """The statement for each requested placement; without a request, PostgreSQL and one other that varies."""
        if not self.mentions.of(case.sql):
            return [("no table", case.sql)]
        fitting = [(place, self.mentions.placed(case.sql, place)) for place in self.chosen or places.ALL.values()]
        fitting = [(place, sql) for place, sql in fitting if sql and (not case.only or str(place) in case.only)]
        if not self.chosen and len(fitting) > 2:
            fitting = [fitting[0], fitting[1 + zlib.crc32(case.sql.encode()) % (len(fitting) - 1)]]
        return fitting


class Random:
    """Runs random statements, and reduces those that differ."""

    def __init__(self, node, tables, chosen, tally):
        self.local, self.mentions, self.tables = Local(node), places.Mentions(tables), tables
        self.chosen, self.tally, self.reduced = chosen, tally, 0
        fitting = [table for table in tables.values() if table.fits("parquet")]
        self.others = {
            "DuckDB": (judge.ask_duckdb, sources.load_duckdb(fitting)),
            "DataFusion": (judge.ask_datafusion, sources.load_datafusion(fitting)),
        }
        self.lock = threading.Lock()

    def run(self, seed):
        tree = Generator(self.tables, seed).statement()
        fitting = [place for place in self.chosen or places.ALL.values() if self.mentions.placed(str(tree), place)]
        place = random.Random(seed).choice(fitting or [places.ONE[0]])
        verdict, *_, got = self.ask(str(tree), place)
        if verdict is None:
            self.tally.add(judge.Verdict("not judged"))
            return
        self.tally.add(verdict)
        if verdict.kind != "different":
            return
        failed = got.rows is None
        with self.lock:
            # Reduces one statement for each error. Wrong rows can have many causes, so each is reduced.
            if self.reduced >= REDUCED_MAX or failed and not self.tally.is_new(reason(got.message)):
                return
            self.reduced += 1
            tree = reduce(tree, lambda sql: self.differs(sql, place, failed))
            if self.tally.is_new(str(tree)):
                verdict, sql, wanted, got = self.ask(str(tree), place)
                opinions = self.opinions(sql, wanted)
                sql = self.mentions.placed(sql, place, all_used=False, booleans=True)
                self.tally.say(f"seed {seed} {place}", sql, wanted, got, verdict, opinions)

    def ask(self, sql, place):
        """The verdict, the statement and both results, of the first run that differs or else of the last. No verdict if
        PostgreSQL reports an error, which may depend on its plan."""
        for run in filled(sql):
            wanted, got, verdict = judge.ask_postgres(self.local.postgres, run), None, None
            if wanted is not None and wanted.rows is not None:
                placed = self.mentions.placed(run, place, all_used=False, booleans=True)
                got = judge.ask_mesh(self.local.mesh, placed)
                verdict = judge.compare(wanted, got, judge.is_ordered(run))
                if verdict.kind == "different":
                    break
        return verdict, run, wanted, got

    def differs(self, sql, place, failed):
        verdict, *_, got = self.ask(sql, place)
        return verdict is not None and verdict.kind == "different" and failed == (got.rows is None)

    def opinions(self, sql, wanted):
        """The results of DuckDB and DataFusion. PostgreSQL decides, but if both disagree with it, check the case."""
        said = ""
        for name, (ask, connection) in self.others.items():
            got = ask(connection, sql)
            agrees = judge.compare(wanted, got, judge.is_ordered(sql)).kind == "same"
            said += f" | {name} {'agrees with PostgreSQL' if agrees else f'returns {got}'}"
        return said


def mended(cases):
    """Lines that are marked as open although all of their cases are correct."""
    wrong = {case.where for case in cases if any(v.kind == "different" for v in case.outcomes.values())}
    return sorted({case.where for case in cases if case.open and case.outcomes} - wrong)


def judges_alone(cases, tables):
    """Runs the cases without a mesh, in DuckDB and DataFusion."""
    fitting = [table for table in tables.values() if table.fits("parquet")]
    others = [
        ("DuckDB", judge.ask_duckdb, sources.load_duckdb(fitting)),
        ("DataFusion", judge.ask_datafusion, sources.load_datafusion(fitting)),
    ]
    with sources.postgres() as postgres:
        for case in cases:
            wanted = suite.expected(postgres, case)
            if wanted is None or wanted.code.startswith("42") and not case.rows:
                print(f"NO ROWS [{case.where}] {case.sql} | {wanted}")
            for name, ask, connection in others if wanted and not case.bind else []:
                got = ask(connection, case.sql)
                verdict = judge.compare(wanted, got, judge.is_ordered(case.sql))
                if verdict.kind == "different":
                    print(f"{name} [{case.where}] {case.sql} | PostgreSQL: {wanted} | {name}: {got} | {verdict.why}")
    return 0


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", help="a file in cases/, or file:line")
    parser.add_argument("--binary", type=pathlib.Path, help="greylag; without it, DuckDB and DataFusion are compared")
    parser.add_argument("--place", action="append", help=f"sources of the tables: all, {', '.join(places.ALL)}")
    parser.add_argument("--seed", type=int, default=1, help="of the first random statement; each further one adds 1")
    parser.add_argument("--statements", type=int, help="number of random statements; 2000, or 0 if cases are named")
    parser.add_argument("--forever", action="store_true", help="run random statements until interrupted")
    parser.add_argument("--workers", type=int, default=0, help="further nodes, over which every statement is distributed")
    parser.add_argument("--stage-output", choices=["auto", "kept"], default="auto", help="whether their stages keep output")
    parser.add_argument("--open", action="store_true", help="only cases that are marked as open, and their differences")
    parser.add_argument(
        "--document", action="store_true", help="print the supported SQL as Markdown; differences go to standard error"
    )
    return parser.parse_args()


def in_parallel(run, items):
    """Runs the items in batches, because `items` may be infinite."""
    with concurrent.futures.ThreadPoolExecutor(WORKERS) as pool:
        items = iter(items)
        while some := list(itertools.islice(items, WORKERS * 50)):
            for done in [pool.submit(run, item) for item in some]:
                done.result()


def main():
    options = arguments()
    started = time.monotonic()
    tables = sources.original()
    cases = suite.read(options.cases)
    if options.open:
        cases = [dataclasses.replace(case, open="") for case in cases if case.open]
    if not options.binary:
        return judges_alone(cases, tables)
    chosen = [place for name, place in places.ALL.items() if {name, "all"} & set(options.place or ())]
    tally = Tally(sys.stderr if options.document else sys.stdout)
    statements = options.statements
    if statements is None:
        statements = 0 if options.cases or options.document or options.open else STATEMENTS
    seeds = itertools.count(options.seed) if options.forever else range(options.seed, options.seed + statements)
    with tempfile.TemporaryDirectory() as folder, sources.Node(options.binary, folder, tables, options.workers, options.stage_output) as node:
        in_parallel(Suite(node, tables, chosen, tally).run, cases)
        print(f"{len(cases)} cases after {time.monotonic() - started:.0f} s", file=sys.stderr)
        try:
            in_parallel(Random(node, tables, chosen, tally).run, seeds)
        except KeyboardInterrupt:
            print("stopped", file=sys.stderr)
    print(f"all after {time.monotonic() - started:.0f} s", file=sys.stderr)
    if options.document:
        print(document.markdown(cases))
        return 0
    for where in mended(cases):
        print(f"fixed: {where} is correct now, so remove its `open`")
    return 1 if tally.report() else 0


if __name__ == "__main__":
    sys.exit(main())
