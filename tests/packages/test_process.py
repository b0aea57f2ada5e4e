"""The module as a guest in a process: threads, signals, forks, exits and notebooks."""

import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import greylag
import polars
import pytest
from jupyter_client.manager import run_kernel
from processes import wait_for

from machines import run, wait_for_rows
from test_results import RUNNING

ENDLESS = "SELECT max(n % 7) FROM generate_series(1, 1000000000000) AS t (n)"


def interrupt_after(wait):
    def interrupt():
        try:
            wait()
        finally:
            os.kill(os.getpid(), signal.SIGINT)

    # A shell starts background jobs with this signal ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    threading.Thread(target=interrupt).start()


def read_with_polars(db):
    try:
        polars.DataFrame(db.stream(ENDLESS))
    finally:
        # Python runs the handler at the next call.
        db.commit()


@pytest.mark.parametrize("read", [lambda db: db.sql(ENDLESS), lambda db: list(db.stream(ENDLESS)), read_with_polars])
def test_other_threads_run_and_ctrl_c_cancels(db, read):
    interrupt_after(lambda: wait_for_rows(lambda: db, RUNNING, [(1,)]))
    with pytest.raises(KeyboardInterrupt):
        read(db)
    wait_for_rows(lambda: db, RUNNING, [(0,)])


def test_ctrl_c_reaches_the_database(embedded, postgres, postgres_url):
    postgres.execute("CREATE VIEW dormant AS SELECT 1 AS n FROM pg_sleep(600)")
    embedded.attach(postgres_url, schemas="python")
    sleeping = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query LIKE '%dormant%'"
    interrupt_after(lambda: wait_for("its start", lambda: postgres.execute(sleeping).fetchall()))
    with pytest.raises(KeyboardInterrupt):
        embedded.sql("SELECT * FROM dormant")
    wait_for("its end", lambda: not postgres.execute(sleeping).fetchall())


def test_threads_share_a_connection(db):
    with ThreadPoolExecutor(8) as pool:
        for end in (db.cancel, db.close):
            assert list(pool.map(lambda n: db.execute("SELECT ?", [n]).fetchone()[0], range(40))) == list(range(40))
            wait_for_rows(lambda: db, RUNNING, [(0,)])
            running = pool.submit(db.sql, ENDLESS)
            wait_for_rows(lambda: db, RUNNING, [(1,)])
            end()
            assert running.exception().code == "GL5003"


def test_a_forked_child_is_refused_and_harms_nothing(tmp_path):
    program = f"""if True:
        import glob, greylag, os, sys, threading
        db = greylag.connect()
        stream = db.stream("SELECT * FROM generate_series(1, 100000)")
        if os.fork() == 0:
            for call in (lambda: db.sql("SELECT 1"), lambda: list(stream), greylag.connect):
                try:
                    call()
                except greylag.InterfaceError as error:
                    print("forked" in str(error))
            sys.exit()
        print(os.wait()[1], len(list(stream)), len(glob.glob("greylag-spill-*")))
        threading.excepthook = lambda _: None
        threading.Thread(target=db.sql, args=["{ENDLESS}"], daemon=True).start()
        db.sql("SELECT 1")
    """
    assert run(sys.executable, "-c", program, env={"TMPDIR": str(tmp_path)}).split() == ["True"] * 3 + [
        "0",
        "100000",
        "1",
    ]
    assert not list(tmp_path.iterdir())


def test_closed_nodes_leave_no_threads_or_descriptors():
    def count_handles():
        return len(os.listdir("/proc/self/task")) + len(os.listdir("/proc/self/fd"))

    Path("t.csv").write_text("n\n1\n")
    before = count_handles()
    for _ in range(40):
        db = greylag.connect()
        db.attach("t.csv")
        assert db.sql("SELECT sum(n) FROM t").fetchall() == [(1,)]
    db.close()
    wait_for("their end", lambda: count_handles() < before + os.cpu_count() + 20)


def test_a_notebook_shows_progress_and_a_table():
    with run_kernel() as kernel:
        shown = []

        def watch(message):
            shown.append(message["content"])
            if "running for" in message["content"].get("text", "") and "interrupted" not in shown:
                shown.append("interrupted")
                kernel.parent.interrupt_kernel()

        cells = ["import greylag; db = greylag.connect()", f"db.sql('{ENDLESS}')", "db.sql('SELECT 6 * 7')"]
        replies = [
            kernel.execute_interactive(cell, output_hook=watch, timeout=120, stop_on_error=False) for cell in cells
        ]
    assert [reply["content"].get("ename") for reply in replies] == [None, "KeyboardInterrupt", None]
    assert ">42</td>" in next(content for content in shown if "data" in content)["data"]["text/html"]
