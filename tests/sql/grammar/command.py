"""Compares a binary with PostgreSQL on statements that follow the grammar of SELECT. See tests/sql/README.md."""

import argparse
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from pathlib import Path

from grammar.faults import print_faults
from grammar.queries import make_statement
from grammar.report import Report
from grammar.servers import Servers, start_servers
from grammar.syntax import Part
from grammar.tables import SESSION_ZONES
from grammar.trial import Session, Verdict

THREADS = 3
PROGRESS_STATEMENTS = 5000
# A run that refuses or skips more statements than this allows proves too little.
COMPARED_SHARE_MIN = 0.9


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, help="greylag; without it, the statements are only printed")
    parser.add_argument("--seed", type=int, default=1, help="seed of the first statement; each further one adds 1")
    parser.add_argument("--statements", type=int, default=500, help="number of statements")
    parser.add_argument("--only", type=int, nargs="+", metavar="SEED", help="run just these seeds")
    parser.add_argument("--reduce-seconds", type=float, default=60, help="time for reducing all faults; 0 skips it")
    parser.add_argument(
        "--show", nargs="*", choices=["silent", "error", "refused"], default=["silent", "error"], help="what to reduce"
    )
    parser.add_argument("--distribution", choices=["auto", "always"], default="auto", help="`always` uses stages")
    parser.add_argument("--gaps", action="store_true", help="list the pairs of forms that were not covered")
    parser.add_argument("--sql", action="append", help="judge this statement in each time zone instead")
    return parser.parse_args()


def run_seeds(servers: Servers, seeds: Sequence[int], report: Report) -> None:
    lock = threading.Lock()
    stopped = threading.Event()
    started = time.monotonic()

    def work(share: Sequence[int]) -> None:
        with Session(servers) as session:
            for statement in map(make_statement, share):
                if stopped.is_set():
                    return
                try:
                    outcome = session.run(statement.part, statement.zone)
                except ConnectionError as error:
                    print(f"STOPPED [seed {statement.seed} {statement.zone}] {error}", flush=True)
                    raise
                with lock:
                    report.add(statement, outcome)
                    if outcome.verdict == Verdict.SILENT:
                        print(f"seed {statement.seed} has {outcome.reason}", file=sys.stderr)
                    if report.verdicts.total() % PROGRESS_STATEMENTS == 0:
                        print(f"after {time.monotonic() - started:.0f} s: {report.summarise()}", file=sys.stderr)

    with ThreadPoolExecutor(THREADS) as pool:
        futures = [pool.submit(work, seeds[at::THREADS]) for at in range(THREADS)]
        try:
            wait(futures, return_when=FIRST_EXCEPTION)
        finally:
            stopped.set()
    for future in futures:
        future.result()


def repeat_found(session: Session) -> int:
    """Compares the statements of `found.sql`, and returns how many of them differ."""
    lines = Path(__file__).with_name("found.sql").read_text().splitlines()
    failures = 0
    for text in (line for line in lines if not line.startswith("--")):
        outcome = session.run(Part("{}", text), "UTC")
        if outcome.verdict != Verdict.SAME:
            print(f"{outcome.verdict.name} [found.sql] {text} | {outcome.detail}")
            failures += 1
    return failures


def judge_texts(binary: Path, distribution: str, texts: list[str]) -> None:
    with start_servers(binary, distribution) as servers, Session(servers) as session:
        for text in texts:
            for zone in SESSION_ZONES:
                outcome = session.run(Part("{}", text), zone)
                print(f"{outcome.verdict.name} [{zone}] {text} | {outcome.detail or outcome.reason}")


def main() -> int:
    options = parse_arguments()
    seeds = options.only or range(options.seed, options.seed + options.statements)
    if not options.binary:
        for statement in map(make_statement, seeds):
            print(f"{statement.part}; -- seed {statement.seed} {statement.zone}")
        return 0
    if options.sql:
        judge_texts(options.binary.resolve(), options.distribution, options.sql)
        return 0
    report = Report()
    try:
        with start_servers(options.binary.resolve(), options.distribution) as servers:
            run_seeds(servers, seeds, report)
            with Session(servers) as session:
                returned_faults = 0 if options.only else repeat_found(session)
                print_faults(session, report, [Verdict(name) for name in options.show], options.reduce_seconds)
    finally:
        report.print_coverage(options.gaps)
        report.print_reasons()
        print(f"Summary grammar: {report.summarise()}")
    if not options.only and report.count_compared() < COMPARED_SHARE_MIN * len(seeds):
        print(f"fewer than {COMPARED_SHARE_MIN:.0%} of the statements were compared")
        return 1
    return 1 if report.count_failed() or returned_faults else 0
