"""ADBC drivers and another mesh at a restricted edge. What is pushed down must equal the same rows in Parquet."""

import random
import sqlite3
from contextlib import closing

import duckdb
import pyarrow.flight
import pytest

from manual import list_examples
from mesh import Mesh, Refusal, Source
from processes import HOST

pytestmark = pytest.mark.sampled(1)

VALUES = {
    "n BIGINT": ["0", "-1", "7", "9223372036854775807", "-9223372036854775807"],
    "i INTEGER": ["0", "1", "2", "2147483647"],
    "d DECIMAL(30,10)": ["0", "1.5", "-0.0000000001", "12345678901234567890.0123456789"],
    "f DOUBLE": ["0.0", "0.1", "1e300", "'NaN'::float8", "'-inf'::float8"],
    "t VARCHAR": ["''", "'a'", "'A'", "'a '", "'B'", "'ü'", "'it''s'", r"'\'' FROM \"x\".'", "'a%'"],
    "b BOOLEAN": ["true", "false"],
    "day DATE": ["DATE '1969-12-31'", "DATE '2024-02-29'"],
    "moment TIMESTAMP": ["TIMESTAMP '2024-02-29 10:00:00.000001'", "TIMESTAMP '2024-02-29 10:00:00'"],
    "instant TIMESTAMPTZ": ["TIMESTAMPTZ '2024-02-29 10:00:00+02'", "TIMESTAMPTZ '2024-02-29 09:00:00+00'"],
}
SHAPES = [
    "SELECT id FROM @ WHERE {p} AND ({q} OR NOT ({r})) ORDER BY id",
    "SELECT id, {c} FROM @ WHERE {p} ORDER BY {c} DESC, id LIMIT 5",
    "SELECT {c}, count(*), sum(n), sum(i), sum(d), min(t), count(DISTINCT t) FROM @ WHERE {p} GROUP BY 1 ORDER BY 1",
    "SELECT x.id, count(y.id) FROM @ x LEFT JOIN (SELECT * FROM @ WHERE {p}) y USING ({c}) GROUP BY 1 ORDER BY 1",
    "SELECT id FROM @ WHERE {c} IN (SELECT {c} FROM plain.mixed WHERE {p} AND id < 9) ORDER BY id",
    "SELECT count(*), max(day), avg(i) FROM @ WHERE t LIKE 'a%' OR t NOT LIKE '_' AND {p}",
]
ODD = """
CREATE TYPE mood AS ENUM ('sad', 'it''s ok', 'glad');
CREATE TABLE odd (id INT PRIMARY KEY, m mood, u UUID, j JSON, c VARCHAR COLLATE nocase, day DATE, days DATE[], h HUGEINT,
    s STRUCT(a INT, b TEXT));
CREATE TABLE unread (bits BIT, zoned TIMETZ, id INT);
INSERT INTO odd VALUES
    (1, 'glad', 'ffffffff-0000-0000-0000-000000000000', '{"a": 1}', 'a', '-infinity', ['-infinity'], 1, (1, 'x')),
    (2, 'sad', '00000000-0000-0000-0000-000000000001', '[]', 'A', 'infinity', [], 1.7e38, NULL);
COMMENT ON COLUMN odd.m IS 'a mood';
CREATE VIEW failing AS SELECT (c || '4242')::INT AS n FROM odd;
CREATE TABLE trips AS SELECT 'Oslo' AS city;
"""


def write_database(path, sql):
    with duckdb.connect(path, config={"autoinstall_known_extensions": False}) as connection:
        connection.execute(sql)


def name_file(path, **options):
    return Source("duck", "adbc", {"driver": "duckdb", "path": str(path)} | options, "cloud")


def read_error(mesh, source):
    with mesh.declare(source):
        return mesh.column(f"SELECT error FROM system.sources WHERE name = '{source.name}'")[0]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder, chance = tmp_path_factory.mktemp("warehouse"), random.Random(33)
    rows = [", ".join([str(n), *(chance.choice([*values, "NULL"]) for values in VALUES.values())]) for n in range(60)]
    write_database(
        folder / "a.duckdb",
        f"""CREATE TABLE mixed (id INT, {", ".join(VALUES)}); {"".join(f"INSERT INTO mixed VALUES ({row});" for row in rows)}
        COPY mixed TO '{folder}/mixed.parquet'; CREATE VIEW outside AS FROM '{folder}/mixed.parquet'; {ODD}""",
    )
    return folder


@pytest.fixture(scope="module")
def far(pytestconfig, tmp_path_factory, folder):
    far = Mesh(pytestconfig.getoption("binary"), tmp_path_factory.mktemp("far"))
    try:
        far.start()
        (folder / "token").write_text(far.issue_token("near", "--role", "admin"))
        with far.declare(name_file(folder / "a.duckdb")):
            yield far
    finally:
        far.kill()


@pytest.fixture(params=["adbc", "flight_sql"])
def duck(request, mesh, folder):
    """The file as the source `duck`: directly, or through another mesh."""
    source = name_file(folder / "a.duckdb", **{"driver.threads": "1"})
    if request.param == "flight_sql":
        options = {"endpoint": request.getfixturevalue("far").locate_flight(), "catalog": "duck"}
        source = Source("duck", "flight_sql", options | {"user": "near", "password": f"file:{folder}/token"}, "cloud")
    with mesh.declare(source, Source("plain", "files", {"path": f"{folder}/mixed.parquet"}, "disk")):
        yield request.param


def test_what_is_pushed_down_gives_the_same_rows(mesh, duck):
    chance, columns = random.Random(33), {name.split()[0]: values for name, values in VALUES.items()}

    def write_condition():
        name, values = chance.choice(list(columns.items()))
        one, other = chance.choices(values, k=2)
        tests = [f"{operator} {one}" for operator in ("=", "<>", "<", ">=", "IS DISTINCT FROM")]
        return f"{name} {chance.choice([*tests, f'IN ({one}, {other})', 'IS NULL'])}"

    for shape in SHAPES:
        for column in columns:
            sql = shape.format(c=column, p=write_condition(), q=write_condition(), r=write_condition())
            pushed, plain = (mesh.rows(sql.replace("@", f"{source}.mixed")) for source in ("duck", "plain"))
            assert repr(pushed) == repr(plain), sql
    mesh.rows("SELECT t, sum(i) FROM duck.mixed WHERE i > 1 GROUP BY t")
    sent = mesh.column("SELECT sql FROM system.subqueries WHERE source = 'duck' ORDER BY started DESC")[0]
    assert 'WHERE "i" > 1 GROUP BY "t"' in sent


def test_types_keep_their_meaning(mesh, duck):
    for sql, expected in [
        ("m FROM @ ORDER BY m", ["sad", "glad"]),
        ("id FROM @ WHERE m > 'it''s ok'", [1]),
        ("id FROM @ WHERE u = 'FFFFFFFF-0000-0000-0000-000000000000'", [1]),
        ("id FROM @ ORDER BY u LIMIT 1", [2]),
        ("j ->> 'a' FROM @ WHERE c = 'a'", ["1"]),
        ("(day + 1)::text FROM @ ORDER BY id", ["-infinity", "infinity"]),
        ("days[1]::text FROM @ WHERE id = 1", ["-infinity"]),
        ("s FROM @ ORDER BY id", [{"a": 1, "b": "x"}, None]),
        ("h FROM @ WHERE id = 1", [1]),
        ("id FROM @ WHERE id = 3", []),
    ]:
        assert mesh.column("SELECT " + sql.replace("@", "duck.odd")) == expected, sql
    assert "`h`" in mesh.error("SELECT h FROM duck.odd")
    assert {"adbc": "GL3006", "flight_sql": "GL1002"}[duck] in mesh.error("SELECT bits FROM duck.unread")
    error = mesh.error("SELECT * FROM duck.failing")
    assert "GL3003" in error and "a4242" not in error
    assert "GL1002" in mesh.error("SELECT * FROM duck.outside")


def read_changed(mesh):
    """The first statement may have announced the former columns."""
    return mesh.rows_or_error("SELECT * FROM duck.t", ["GL2009"]) or mesh.rows("SELECT * FROM duck.t")


def test_the_file_can_be_written_and_replaced_between_statements(mesh, tmp_path):
    file = tmp_path / "b.duckdb"
    write_database(file, "CREATE TABLE t AS SELECT 1 AS a; COMMENT ON COLUMN t.a IS 'one'")
    with mesh.declare(name_file(file, **{"driver.access_mode": "READ_WRITE"})), duckdb.connect(file, read_only=True):
        assert mesh.rows("SELECT * FROM duck.t") == [(1,)], "two readers share the file"
        assert mesh.column("SELECT comment FROM system.columns WHERE source = 'duck'") == ["one"]
    with mesh.declare(name_file(file)):

        def write():
            try:
                write_database(file, "ALTER TABLE t ADD b TEXT DEFAULT 'x'")
            except duckdb.IOException:  # Another coordinator is reading the schema.
                return False
            return True

        mesh.nodes["edge"].wait_for("the lock", write)
        assert read_changed(mesh) == [(1, "x")]
        write_database(tmp_path / "new.duckdb", "CREATE TABLE t AS SELECT 'two' AS a")
        (tmp_path / "new.duckdb").rename(file)
        assert read_changed(mesh) == [("two",)]


def test_a_source_chooses_no_library_and_only_listed_options(mesh, folder):
    file = folder / "a.duckdb"
    assert "no section" in read_error(mesh, name_file(file, driver=f"{folder}/libduckdb.so"))
    assert "source_options" in read_error(mesh, name_file(file, **{"driver.enable_external_access": "true"}))
    assert "GL3003" in read_error(mesh, name_file(__file__))
    with pytest.raises(Refusal, match="absolute"):
        mesh.apply("duck.yaml", name_file(":memory:").to_yaml())


def test_an_unknown_driver_gets_no_comparisons(mesh, tmp_path):
    with closing(sqlite3.connect(tmp_path / "c.db")) as connection:
        connection.executescript("CREATE TABLE t (n INT, s TEXT COLLATE NOCASE); INSERT INTO t VALUES (1,'a'), (2,'A')")
    (tmp_path / "url").write_text(f"file:{tmp_path}/c.db?mode=ro")
    options = {"driver": "sqlite", "url": f"file:{tmp_path}/url", "quote": "backtick"}
    with mesh.declare(Source("other", "adbc", options, "cloud")):
        assert mesh.rows("SELECT n FROM other.t WHERE s = 'A'") == [(2,)]
        assert mesh.rows("SELECT count(*) FROM other.t") == [(2,)]


def test_the_check_of_a_source_finds_a_system_that_compares_otherwise(mesh, tmp_path):
    """A backslash is doubled in a literal for Snowflake, and SQLite takes that for two."""
    with closing(sqlite3.connect(tmp_path / "d.db")) as connection:
        connection.executescript(r"CREATE TABLE t (n TEXT); INSERT INTO t VALUES ('a\b')")
    (tmp_path / "url").write_text(f"file:{tmp_path}/d.db?mode=ro")
    options = {"driver": "sqlite", "url": f"file:{tmp_path}/url"}
    mistaken = Source("mistaken", "adbc", options | {"system": "snowflake"}, "cloud")
    with mesh.declare(Source("careful", "adbc", options, "cloud"), mistaken):
        assert '"different":0' in mesh.run("source", "check", "careful", "--table", "main.t", "--format", "json")
        with pytest.raises(Refusal, match='different: SELECT .* WHERE "n" = '):
            mesh.run("source", "check", "mistaken")
        with pytest.raises(Refusal, match="has no table `u`"):
            mesh.run("source", "check", "careful", "--table", "u")


def test_a_mesh_needs_a_credential_and_a_catalog_and_cannot_read_itself(mesh, far, folder):
    options = {"endpoint": far.locate_flight(), "token": f"file:{folder}/token"}
    assert "GL2001" in read_error(mesh, Source("far", "flight_sql", {"endpoint": options["endpoint"]}, "cloud"))
    assert "one of `duck`" in read_error(mesh, Source("far", "flight_sql", options | {"catalog": "goose"}, "cloud"))
    assert "its own source" in read_error(far, Source("far", "flight_sql", options | {"catalog": "duck"}, "cloud"))


class Dispatcher(pyarrow.flight.FlightServerBase):
    """A server that has no rows itself. Its tickets are valid at another."""

    def __init__(self, location, token):
        super().__init__(f"grpc://{HOST}:0")
        self.location = location
        self.options = pyarrow.flight.FlightCallOptions(headers=[(b"authorization", f"Bearer {token}".encode())])

    def get_flight_info(self, context, descriptor):
        with pyarrow.flight.connect(self.location) as client:
            info = client.get_flight_info(descriptor, self.options)
        parts = [pyarrow.flight.FlightEndpoint(part.ticket, [self.location]) for part in info.endpoints]
        return pyarrow.flight.FlightInfo(info.schema, descriptor, parts)


def test_a_ticket_is_redeemed_only_at_a_listed_location(mesh, far, folder):
    with Dispatcher(far.locate_flight(), (folder / "token").read_text()) as server:
        options = {"endpoint": f"grpc://{HOST}:{server.port}", "token": f"file:{folder}/token", "catalog": "duck"}
        assert "option `locations`" in read_error(mesh, Source("far", "flight_sql", options, "cloud"))
        with mesh.declare(Source("far", "flight_sql", options | {"locations": far.locate_flight()}, "cloud")):
            assert mesh.column("SELECT city FROM far.trips") == ["Oslo"]


def test_the_examples_of_the_manual_and_the_policies_of_both_meshes(mesh, far, folder, tmp_path):
    permit = '@id("half") @tables("{}.main.mixed") permit (principal in Role::"half", action, resource is Row) when {};'
    far.apply("half.cedar", permit.format("duck", "{ resource has id && resource.id < 5 }"))
    far.apply("list.cedar", '@id("list") permit (principal in Role::"half", action == Action::"describe", resource);')
    (tmp_path / "token").write_text(far.issue_token("near", "--role", "half"))
    for text in list_examples("warehouses.md", "yaml"):
        for old, new in [
            ("/data/travel.duckdb", f"{folder}/a.duckdb"),
            ("grpc+tls://mesh.example.com:50051", far.locate_flight()),
            ("env:PARTNER_KEY", f"file:{tmp_path}/token"),
            ("catalog: sales", "catalog: duck"),
        ]:
            text = text.replace(old, new)
        mesh.apply("example.yaml", text + "labels: {site: cloud}\n")
    mesh.await_sources({"travel", "partner"})
    mesh.apply("half.cedar", permit.format("partner", "{ resource has id && resource.id > 2 }"))
    assert mesh.column("SELECT city FROM travel.trips") == ["Oslo"]
    assert mesh.rows("SELECT id FROM partner.mixed ORDER BY 1", mesh.issue_token("h", "--role", "half")) == [(3,), (4,)]
    for resource in ("POLICY half", "SOURCE travel", "SOURCE partner"):
        mesh.rows(f"DROP {resource}")
