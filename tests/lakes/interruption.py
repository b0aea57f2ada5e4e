"""Stops a statement in the middle of reading a table, so that a test can change the world at that moment."""

import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pyarrow

from mesh import Mesh, Row
from processes import wait_for
from proxy import Hold, Proxy

PARTS = 3
# Each part is then too large to be fetched together with its footer.
PART_ROWS = 30_000
TOTALS = "SELECT count(*), count(DISTINCT id), sum(amount) FROM {}"
# The errors of a statement whose files have changed.
CHANGED = ("GL2009", "GL3002", "GL3004", "GL3012", "GL3014", "GL3015")


def generate_events(seed: int) -> pyarrow.Table:
    """Rows for the partitions `part` = 0, 1 and 2. Each seed gives other amounts, which do not compress."""
    numbers, ids = random.Random(seed), range(PARTS * PART_ROWS)
    amounts = [numbers.getrandbits(44) for _ in ids]
    return pyarrow.table({"id": ids, "amount": amounts, "part": [number // PART_ROWS for number in ids]})


def compute_totals(events: pyarrow.Table) -> list[Row]:
    """The result of `TOTALS`."""
    return [(events.num_rows, len(events["id"].unique()), sum(events["amount"].to_pylist()))]


def interrupt(
    mesh: Mesh, proxy: Proxy, table: str, part: str, change: Callable[[Hold], object], cut: bool = False
) -> list[Row] | None:
    """Runs `TOTALS`, and `change` while a request for a path with `part` is held. `None` after an error of `CHANGED`."""
    with ThreadPoolExecutor(1) as pool, proxy.hold(part, cut) as hold:
        result = pool.submit(mesh.rows_or_error, TOTALS.format(table), CHANGED)
        wait_for(f"a request for {part}", lambda: hold.reached.is_set() or result.done())
        if result.done():
            raise AssertionError(f"the statement did not wait for {part}, and returned {result.result()}")
        change(hold)
    return result.result()
