"""Files in an S3 store: the cases of local files, what is requested, keys, and faults during a statement."""

import dataclasses
import re
import subprocess
import sys

import pyarrow.compute
import pyarrow.fs
import pytest

from cases import SALES, SALES_ROWS, put_cases
from exports import EXPORTS
from interruption import PART_ROWS, PARTS, TOTALS, compute_totals, generate_events, interrupt
from layouts import LAYOUTS
from mesh import Refusal
from processes import wait_for
from proxy import Proxy
from store import BUCKET, SECRET, WRITER
from writers import to_csv, to_parquet

pytestmark = pytest.mark.sampled(40)

# Other options work on the bytes of a file, wherever it lies.
CASES = [case for case in LAYOUTS + EXPORTS if not case.options or {"path", "ignore"} & set(case.options)]
EVENTS, OTHER_EVENTS = generate_events(1), generate_events(2)
POLICY = """
@id("northerners") @tables("objects.main.governed")
permit (principal in Role::"northerner", action == Action::"select", resource is Row)
when { resource has region && resource.region == "north" && resource has amount && resource.amount > 10 };
"""


def split(events, extension="parquet"):
    """Hive partitions. Those in Parquet have the same size for all seeds, so only their ETags differ."""
    parts = [events.slice(part * PART_ROWS, PART_ROWS).drop("part") for part in range(PARTS)]
    write = to_csv if extension == "csv" else lambda rows: to_parquet(rows, compression="none", use_dictionary=False)
    return {f"part={part}/data.{extension}": write(rows) for part, rows in enumerate(parts)}


class TestCases:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def declared(mesh, bucket):
        with mesh.declare(*put_cases(bucket, CASES)):
            yield

    @pytest.mark.parametrize("case", CASES, ids=str)
    def test_case(self, mesh, case):
        case.check(mesh)


@pytest.fixture(scope="module")
def objects(mesh, bucket, disk):
    """Each test has a table of its own, so that nothing of it is cached."""
    for table in ("equal", "range", "listed", "joined", "replaced_parquet", "restarted"):
        bucket.put(f"objects/{table}", split(EVENTS))
    bucket.put("objects/replaced_csv", split(EVENTS, "csv"))
    bucket.put("objects/governed", {f"region={region}/a.csv": b"amount\n10\n20\n" for region in ("north", "south")})
    bucket.put("objects", {"growing/1.csv": b"n\n1\n", "growing_too/1.csv": b"n\n100\n"})
    bucket.put("objects2", {"growing/1.csv": b"n\n1000\n"})
    disk.put("small", {"wanted.csv": b"id,note\n5,a\n70000,b\n99999999,c\n"})
    with mesh.declare(bucket.source("objects", "files", "objects"), disk.source("small", "files", "small")):
        yield


@pytest.mark.usefixtures("objects")
class TestReading:
    @pytest.mark.parametrize(
        ("table", "condition", "parts"),
        [("equal", "part = 1", [1]), ("range", "part > 1 AND id >= 0", [2]), ("listed", "part IN (0, 2)", [0, 2])],
    )
    def test_a_partition_requests_no_object_of_another(self, mesh, proxy, table, condition, parts):
        with proxy.record(f"/objects/{table}/") as paths:
            rows = mesh.rows(TOTALS.format(f'objects."{table}" WHERE {condition}'))
        assert rows == compute_totals(EVENTS.filter(pyarrow.compute.field("part").isin(parts)))
        assert set(paths) == {f"/{BUCKET}/objects/{table}/part={part}/data.parquet" for part in parts}

    def test_a_join_with_a_small_table_of_another_source(self, mesh):
        sql = "SELECT note, amount, part FROM objects.joined JOIN small.wanted USING (id) ORDER BY 1"
        assert mesh.rows(sql) == [("a", EVENTS["amount"][5].as_py(), 0), ("b", EVENTS["amount"][70_000].as_py(), 2)]

    def test_a_row_filter_on_a_partition_and_a_column(self, mesh):
        mesh.apply("northerners.cedar", POLICY)
        token = mesh.run("token", "bearer", "ada", "--role", "northerner").strip()
        assert mesh.rows("SELECT * FROM objects.governed", token) == [(20, "north")]
        assert mesh.rows("SELECT count(*) FROM objects.governed", token) == [(1,)]
        assert mesh.rows("SELECT * FROM objects.governed WHERE region = 'south' OR amount = 10", token) == []
        assert mesh.rows("SELECT count(*) FROM objects.governed") == [(4,)]

    def test_new_and_deleted_objects_count_at_once_but_not_those_of_longer_prefixes(self, mesh, bucket, store):
        assert mesh.column("SELECT sum(n) FROM objects.growing") == [1]
        bucket.put("objects", {"growing/2.csv": b"n\n2\n"})
        assert mesh.column("SELECT sum(n) FROM objects.growing") == [3]
        store.files.delete_file(f"{BUCKET}/objects/growing/1.csv")
        assert mesh.column("SELECT sum(n) FROM objects.growing") == [2]


def test_a_sample_of_files_gives_the_columns_and_no_file_is_misread(mesh, bucket, proxy):
    others = [{"n": [1]}, {"N": pyarrow.array([None], "int8")}, {"n": [0.5]}, {"n": [1], "late": [1]}, {"n": [1]}]
    files = {f"part={part}/a.parquet": to_parquet(rows) for part, rows in enumerate([{"n": [1, 2]}, *others])}
    bucket.put("sampled/t", files)
    start = len(proxy.requests)
    with mesh.declare(bucket.source("sampled", "files", "sampled", sample_files="2")):
        assert mesh.rows("SELECT * FROM sampled.t WHERE part IN (1, 2) ORDER BY part") == [(1, 1), (None, 2)]
        opened = {found[1] for one in proxy.requests[start:] if (found := re.search(r"part(?:=|%3D)(\d)/a", one.path))}
        assert opened == {"0", "1", "2", "5"}
        for rest, column in [("WHERE part = 3", "n"), ("WHERE part = 3 AND n = 0", "n"), ("WHERE part = 4", "late")]:
            assert f"column `{column}` that the sampled files lack" in mesh.error(f"SELECT n FROM sampled.t {rest}")
        assert "`sample_files`" in mesh.error("SELECT count(*) FROM sampled.t")
    with mesh.declare(bucket.source("sampled", "files", "sampled")):
        assert mesh.rows("SELECT count(*), sum(n), sum(late) FROM sampled.t") == [(7, 6.5, 1)]


def test_an_odd_key_fails_only_its_own_table(mesh, store, bucket):
    """SeaweedFS joins two slashes into one, so the proxy writes them into its listings."""
    bucket.put("[odd]", {"good/a.csv": b"n\n1\n", "other/a.csv": b"n\n2\n", "other/SLASHx.csv": b"n\n3\n"})
    with (
        Proxy(store.port, lambda content: content.replace(b"SLASH", b"/")) as own,
        mesh.declare(bucket.source("odd", "files", "[odd]", endpoint=own.endpoint)),
    ):
        assert mesh.column("SELECT n FROM odd.good") == [1]
        assert "GL3003" in mesh.error("SELECT n FROM odd.other")


class TestKeys:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def sales(bucket):
        bucket.put("keys", {"sales.csv": to_csv(SALES)})

    def explain_failure(self, mesh, source):
        """All that the mesh says about a source that cannot be read."""
        with mesh.declare(source):
            error = mesh.error(f"SELECT * FROM {source.name}.sales")
            return error + str(mesh.rows(f"SELECT error FROM system.sources WHERE name = '{source.name}'"))

    def test_a_secret_in_a_file_and_a_single_object(self, mesh, bucket, tmp_path):
        (tmp_path / "secret").write_text(SECRET + "\n")
        source = bucket.source("filed", "files", "keys/sales.csv", secret_access_key=f"file:{tmp_path}/secret")
        with mesh.declare(source):
            assert mesh.rows("SELECT * FROM filed.sales ORDER BY id") == SALES_ROWS
            assert SECRET not in str(mesh.rows("SELECT * FROM system.sources"))

    def test_a_wrong_secret(self, mesh, bucket, tmp_path):
        wrong = "not-the-secret-0123456789"
        (tmp_path / "secret").write_text(wrong)
        source = bucket.source("wrong", "files", "keys", secret_access_key=f"file:{tmp_path}/secret")
        said = self.explain_failure(mesh, source)
        assert any(word in said for word in ("403", "SignatureDoesNotMatch", "secret_access_key")), said
        assert wrong not in said + mesh.nodes["edge"].log.read_text()

    def test_a_missing_bucket(self, mesh, bucket):
        said = self.explain_failure(mesh, bucket.source("missing", "files", "", path="s3://no-such-bucket/keys"))
        assert "no-such-bucket" in said
        assert SECRET not in said + mesh.nodes["edge"].log.read_text()

    def test_a_plain_secret_is_refused(self, mesh, bucket):
        with pytest.raises(Refusal, match="secret_access_key") as refusal:
            mesh.apply("plain.yaml", bucket.source("plain", "files", "keys", secret_access_key=SECRET).to_yaml())
        assert SECRET not in str(refusal.value)
        assert "plain" not in mesh.column("SELECT name FROM system.sources")

    def test_http_needs_the_consent_of_the_node(self, mesh, bucket, proxy):
        source = dataclasses.replace(bucket.source("unsafe", "files", "keys"), site="spare")
        assert "allow_http" in self.explain_failure(mesh, source)
        assert "node-3" not in {request.key_id for request in proxy.requests}


@pytest.mark.long
def test_the_benchmark_of_first_runs_gets_right_answers_and_leaves_nothing(pytestconfig, store):
    command = [pytestconfig.getoption("binary"), "bench", "peers", "--only", "csv,many-files,s3,lakes", "--rounds", "1"]
    command += ["--scale", "0.0001", "--s3", f"{store.endpoint}/{BUCKET}", "--python", sys.executable]
    keys = {"AWS_ACCESS_KEY_ID": WRITER, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_EC2_METADATA_DISABLED": "true"}
    done = subprocess.run(command, env=keys, capture_output=True, text=True, check=False)
    assert "| right answers | 14 of 14 |" in done.stdout, done.stderr
    assert done.stdout.count(" vectors | 1 | 1 |") == 2
    assert re.search(r"MB of CSV, against DuckDB \| [\d.]+x", done.stdout)
    left = store.files.get_file_info(pyarrow.fs.FileSelector(BUCKET, recursive=True))
    assert not [file for file in left if file.is_file and "greylag-bench" in file.path]


@pytest.mark.usefixtures("objects")
class TestFaults:
    @pytest.mark.parametrize("extension", ["parquet", "csv"])
    def test_objects_are_replaced(self, mesh, bucket, proxy, extension):
        table = f"replaced_{extension}"

        def replace(_):
            bucket.put(f"objects/{table}", split(OTHER_EVENTS, extension))

        rows = interrupt(mesh, proxy, f"objects.{table}", f"/{table}/part={PARTS - 1}/", replace)
        assert rows in (compute_totals(EVENTS), compute_totals(OTHER_EVENTS), None)
        assert mesh.rows(TOTALS.format(f"objects.{table}")) == compute_totals(OTHER_EVENTS)

    def test_an_edge_is_killed(self, mesh, bucket, proxy):
        bucket.put("twins/t", split(EVENTS))
        mesh.start_edges("twins", "twin-1", "twin-2")
        source = dataclasses.replace(bucket.source("twins", "files", "twins"), site="twins", replicas=2)
        edges = "SELECT count(*) FROM system.roles WHERE role = 'edge/twins' AND held AND live"

        def kill(hold):
            mesh.nodes[hold.requests[0].key_id].kill()

        with mesh.declare(source):
            wait_for("two edges", lambda: mesh.column(edges) == [2])
            assert interrupt(mesh, proxy, "twins.t", f"/twins/t/part={PARTS - 1}/", kill) == compute_totals(EVENTS)

    # The last test, because the store takes no writes for a while afterwards.
    def test_the_store_is_restarted(self, mesh, store, proxy):
        def restart(_):
            store.kill()
            store.start()
            store.wait_until_ready()

        rows = interrupt(mesh, proxy, "objects.restarted", f"/restarted/part={PARTS - 1}/", restart, cut=True)
        assert rows == compute_totals(EVENTS)
