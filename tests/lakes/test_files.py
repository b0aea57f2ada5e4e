"""Files on an edge's own disk: all cases, folders that change, and `system.files`."""

import os
import signal
import subprocess
import termios

import pytest

from cases import SALES, put_cases
from exports import EXPORTS
from layouts import LAYOUTS
from writers import to_csv, to_parquet


class TestCases:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def declared(mesh, disk):
        with mesh.declare(*put_cases(disk, LAYOUTS + EXPORTS)):
            yield

    @pytest.mark.parametrize("case", LAYOUTS + EXPORTS, ids=str)
    def test_case(self, mesh, case):
        case.check(mesh)

    def describe(self, mesh, table):
        sql = f"SELECT * FROM system.files WHERE source = 'shared' AND table_name = '{table}'"
        return {os.path.basename(row["path"]): row for row in mesh.read(sql).to_pylist()}

    def test_system_files_shows_what_was_read_and_skipped(self, mesh):
        files = self.describe(mesh, "zero_byte_csv")
        assert [files["a.csv"][name] for name in ("status", "format", "bytes")] == ["read", "csv", len(to_csv(SALES))]
        assert files["b.csv"]["status"] == "skipped" and files["b.csv"]["reason"]

    def test_system_files_shows_what_failed(self, mesh):
        broken = self.describe(mesh, "cut_parquet")["b.parquet"]
        assert broken["status"] == "failed" and broken["reason"]

    @pytest.mark.parametrize(("table", "guess"), [("semicolons", ";"), ("utf16", "utf-16"), ("windows_1252", "1252")])
    def test_system_files_shows_guesses(self, mesh, table, guess):
        assert guess in self.describe(mesh, table)[f"{table}.csv"]["guessed"].lower()

    def test_system_files_shows_others_no_paths(self, mesh):
        token = mesh.run("token", "bearer", "visitor").strip()
        assert mesh.column("SELECT count(*) > 0 FROM system.files") == [True]
        assert mesh.rows_or_error("SELECT path FROM system.files", ["GL1002", "GL2003"], token) in ([], None)


class TestChanges:
    """Each statement sees the folder as it is when it starts, so these tests wait for nothing."""

    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def declared(mesh, disk):
        names = ("added", "beside", "rewritten", "replaced", "widened", "partial", "removed")
        disk.put("changing", {f"{name}/1.csv": b"n\n1\n" for name in names})
        disk.put("changing", {"parted/k=1/1.parquet": to_parquet({"n": [1]}), "cached.parquet": to_parquet({"n": [1]})})
        with mesh.declare(disk.source("changing", "files", "changing")):
            yield

    @pytest.mark.parametrize(
        ("table", "files", "total"),
        [
            ("added", {"added/2.csv": b"n\n2\n"}, 3),
            ("beside", {"beside/2.csv": b"n\n2\n", "x.csv": b""}, 3),
            ("replaced", {"replaced/1.csv": b"n\n7\n"}, 7),
            ("cached", {"cached.parquet": to_parquet({"n": [7]})}, 7),
            ("parted", {"parted/k=2/1.parquet": to_parquet({"n": [2]})}, 3),
            ("widened", {"widened/2.csv": b"note,n\na,0.5\n"}, 1.5),
        ],
        ids=lambda value: value if isinstance(value, str) else "",
    )
    def test_a_written_file_counts_at_once(self, mesh, disk, table, files, total):
        assert mesh.column(f"SELECT sum(n) FROM changing.{table}") == [1]
        disk.put("changing", files)
        assert mesh.column(f"SELECT sum(n) FROM changing.{table}") == [total]

    def test_a_job_writes_its_output_again(self, mesh, disk):
        assert mesh.column("SELECT sum(n) FROM changing.rewritten") == [1]
        (disk.root / "changing/rewritten/1.csv").unlink()
        disk.put("changing", {"rewritten/2.csv": b"n\n5\n"})
        assert mesh.column("SELECT sum(n) FROM changing.rewritten") == [5]

    def test_a_half_written_part_fails_its_table_until_it_is_gone(self, mesh, disk):
        assert mesh.column("SELECT sum(n) FROM changing.partial") == [1]
        disk.put("changing", {"partial/2.csv.gz": b"\x1f\x8b\x08"})
        assert "2.csv.gz" in mesh.error("SELECT sum(n) FROM changing.partial")
        assert mesh.column("SELECT count(*) > 0 FROM changing.added") == [True]
        (disk.root / "changing/partial/2.csv.gz").unlink()
        assert mesh.column("SELECT sum(n) FROM changing.partial") == [1]

    def test_a_new_table_is_known_at_once(self, mesh, disk):
        disk.put("changing", {"fresh.csv": b"n\n4\n"})
        assert mesh.column("SELECT n FROM changing.fresh") == [4]

    def test_new_tables_of_several_sources_are_known_at_once(self, mesh, disk):
        with mesh.declare(disk.source("twin", "files", "changing")):
            assert mesh.column("SELECT count(*) > 0 FROM twin.added") == [True]
            disk.put("changing", {"twice.csv": b"n\n4\n"})
            assert mesh.column("SELECT n FROM changing.twice JOIN twin.twice USING (n)") == [4]

    def test_a_removed_table_is_an_error(self, mesh, disk):
        assert mesh.column("SELECT sum(n) FROM changing.removed") == [1]
        (disk.root / "changing/removed/1.csv").unlink()
        (disk.root / "changing/removed").rmdir()
        assert "removed" in mesh.error("SELECT sum(n) FROM changing.removed")


@pytest.mark.long
def test_more_than_ten_thousand_files(mesh, disk):
    disk.put("many/t", {f"{number}.csv": f"n\n{number}\n".encode() for number in range(10_001)})
    with mesh.declare(disk.source("many", "files", "many")):
        assert mesh.rows("SELECT count(*), sum(n) FROM many.t") == [(10_001, sum(range(10_001)))]


@pytest.mark.long
def test_more_parquet_files_than_one_scan_takes(mesh, disk):
    contents = [to_parquet({"n": [number, None]}) for number in range(10)]
    disk.put("most/t", {f"k={number % 3}/{number}.parquet": contents[number % 10] for number in range(17_000)})
    kept = [number for number in range(17_000) if number % 10 > 2]
    with mesh.declare(disk.source("most", "files", "most")):
        assert mesh.column("SELECT count(*) FROM most.t") == [34_000]
        totals = (len(kept), sum(number % 10 * (number % 3) for number in kept))
        assert mesh.rows("SELECT count(*), sum(n * k) FROM most.t WHERE n > 2") == [totals]


def test_a_long_look_shows_progress_and_can_be_stopped(pytestconfig, tmp_path):
    (tmp_path / "t.csv").write_text("n\n" + "".join(f"{number}\n" for number in range(10_000)))
    sql = "SELECT count(*) FROM t a, t b, t c WHERE (a.n + b.n + c.n) % 7 = 1"
    screen, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (24, 80))
    command = [pytestconfig.getoption("binary"), "sql", "--local", tmp_path, "-c", sql]
    with subprocess.Popen(command, stderr=terminal, env={"TERM": "xterm"}) as process, open(screen, "rb", 0) as shown:
        os.close(terminal)
        text = b""
        while b"running for" not in text:
            text += shown.read(1000)
        process.send_signal(signal.SIGINT)
        assert process.wait() == -signal.SIGINT
