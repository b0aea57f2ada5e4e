"""Times the embedded node beside DuckDB. Each run is a new process, and the contestants take turns.

    python nodes/python/bench.py LINEITEM.parquet

It needs the installed module, duckdb, polars and pyarrow. `tpchgen-cli parquet --tables lineitem` writes the file.
"""

import json
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

ROUNDS = 9
FRAME = """
import json, resource, sys, time
{prepare}
path, before, started = sys.argv[1], resource.getrusage(resource.RUSAGE_SELF).ru_maxrss, time.perf_counter()
{work}
seconds, peak = time.perf_counter() - started, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before
print(json.dumps([seconds * 1000, peak / 1024, {check}]))
"""
OURS = "import greylag; db = greylag.connect(); db.attach(path); rows = db.sql('SELECT {} FROM \"{}\"')"
THEIRS = "import duckdb; db = duckdb.connect(); rows = db.sql(f\"SELECT {} FROM '{{path}}'\")"


def compare_programs(title: str, path: Path, works: list[str], prepare: str = "", check: str = "rows") -> None:
    def run_once(work: str) -> list[float]:
        program = FRAME.format(prepare=prepare, work=work, check=check)
        output = subprocess.check_output([sys.executable, "-I", "-c", program, path])
        return list(json.loads(output.splitlines()[-1]))

    print(f"| {title} ", end="", flush=True)
    ours, theirs = zip(*([run_once(work) for work in works] for _ in range(ROUNDS)))
    if ours[0][2] != theirs[0][2]:
        sys.exit(f"the results differ: {ours[0][2]} and {theirs[0][2]}")
    times, peaks = ([statistics.median(run[at] for run in runs) for runs in (ours, theirs)] for at in (0, 1))
    cells = [f"{time:.0f} ms, {peak:.0f} MiB" for time, peak in zip(times, peaks)]
    print(f"| {cells[0]} | {cells[1]} | {ours[0][0] / theirs[0][0]:.2f}x | {times[0] / times[1]:.2f}x |")


def main(large: Path) -> None:
    print("| workload | Greylag | DuckDB | first run | median |\n|---|---|---|---|---|")
    works = [
        f"import {name}; db = {name}.connect(); rows = db.sql('SELECT 1').fetchall()" for name in ("greylag", "duckdb")
    ]
    compare_programs("import, connect, `SELECT 1`", large, works)
    with tempfile.TemporaryDirectory() as folder:
        small = Path(folder, "small.csv")
        small.write_text("n\n" + "".join(f"{n}\n" for n in range(1000)))
        works = [work.format("max(n)", small.stem) + ".fetchall()" for work in (OURS, THEIRS)]
        compare_programs("import, connect, query a small CSV file", small, works)
    works = [OURS.format("*", large.stem) + ".to_polars()", THEIRS.format("*") + ".pl()"]
    check = "[*rows.shape, rows.hash_rows().sum()]"
    compare_programs(
        "connect, the whole file into polars", large, works, "import duckdb, greylag, polars, pyarrow", check
    )


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
