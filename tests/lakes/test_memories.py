"""Agent memory without an embedding endpoint. `deltalake` judges what the restricted edge has written."""

import random
import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pyarrow
import pytest
from deltalake import DeltaTable, write_deltalake

from manual import list_examples
from memories import Agent, declare_notes
from mesh import Refusal, Source
from processes import wait_for


@pytest.fixture
def table(mesh, tmp_path):
    with declare_notes(mesh, tmp_path) as folder:
        yield folder


@pytest.fixture
def scribe(mesh):
    return Agent(mesh, "agent:scribe")


def read_delta(table, **options):
    return sorted((row["id"], row["text"]) for row in DeltaTable(table, **options).to_pyarrow_table().to_pylist())


def test_a_memory_is_stored_replaced_and_forgotten(mesh, table, scribe):
    assert scribe.recall() == scribe.recall("anything") == scribe.read_texts() == []
    text = 'Berta\'s "unit":\n\\kg 🪿'
    name = scribe.call("", text=text, metadata={"task": "round-7"})["id"]
    [found] = scribe.call("/recall", query="unit")["memories"]
    assert (found["text"], found["metadata"], found["score"]) == (text, {"task": "round-7"}, 1)
    assert mesh.rows(list_examples("agent-memory.md", "sql")[0], scribe.token) == [(name, text, "round-7")]
    scribe.remember(a="first", b="second")
    scribe.remember(a="third")
    assert scribe.recall() == ["a", "b", name]
    assert [scribe.call("/forget", id=name)["forgotten"] for _ in range(2)] == [1, 0]
    assert scribe.read_texts() == read_delta(table) == [("a", "third"), ("b", "second")]
    assert scribe.call("/forget", all=True) == {"forgotten": 2} and read_delta(table) == []


def test_doubles_in_metadata_keep_every_digit(table, scribe):
    generator = random.Random(1)
    doubles = [0.9999999999999999, 123456789.12345679]
    doubles += [generator.random() * 10.0 ** generator.randint(-300, 300) for _ in range(100)]
    scribe.call("", text="doubles", metadata={"values": doubles})
    [found] = scribe.call("/recall", query="doubles")["memories"]
    assert found["metadata"] == {"values": doubles}


def test_rare_words_count_more(table, scribe):
    scribe.remember(bill="Invoices go out on Monday", cat="The cat is in", dog="The dog is out", sun="The sun is up")
    scribe.remember(city="彼は東京に住む", oil="ÖLPREIS fällt", other="A catalogue")
    assert scribe.recall("When is the invoice due?")[0] == "bill"
    for query, found in [("cat", ["cat"]), ("東京", ["city"]), ("ölpreis", ["oil"]), ("') --", []), ("zebra", [])]:
        assert scribe.recall(query) == found, query
    assert scribe.recall("dogs " + " ".join(f"word{n}" for n in range(900))) == ["dog"]


def test_memories_are_private_whatever_policies_permit(mesh, table, scribe):
    others = [["agent:other"], ["agent:scribe", "--org", "lab"], ["agent:scribe", "--acts-for", "berta"]]
    scribe.remember(plan="goosewing", open="harmless")
    assert scribe.recall("goosewing") == ["plan"] and len(scribe.read_texts()) == 2
    for other in (Agent(mesh, *who) for who in [*others, ["scribe", "--role", "admin"]]):
        assert other.recall("goosewing") == other.read_texts() == []
        for sql in ["notes.memories", "notes.memories WHERE text::int = 1"]:
            assert mesh.rows(f"SELECT count(*) FROM {sql}", other.token) == [(0,)]
        other.remember(plan="another")
        assert other.call("/forget", all=True) == {"forgotten": 1}
    assert mesh.rows("SELECT rows FROM system.tables WHERE source = 'notes'", scribe.token) == [(None,)]
    assert "cannot be materialized" in mesh.error("CREATE MATERIALIZED VIEW copy AS SELECT * FROM notes.memories")
    wait_for("the record", lambda: mesh.rows("SELECT 1 FROM system.audit WHERE action = 'forget'"))
    for name in ["audit", "queries", "subqueries", "query_history", "subquery_history"]:
        assert "goosewing" not in str(mesh.rows(f"SELECT * FROM system.{name}")), name
    person = Agent(mesh, "scribe")
    for path, arguments in [("", {"text": "a"}), ("/recall", {}), ("/forget", {"all": True})]:
        with pytest.raises(Refusal, match="GL2003"):
            person.call(path, **arguments)
    rule = 'permit (principal, action, resource is Row) when { resource has id && resource.id == "open" };'
    mesh.apply("open.cedar", f'@id("agents-remember") @tables("notes.*.*") {rule}')
    assert (scribe.recall(), person.recall()) == (["open"], [])


def test_neither_a_job_nor_another_source_shows_them(mesh, table, scribe):
    scribe.remember(plan="goosewing")
    job = mesh.call_json("POST", "/v1/jobs", {"sql": "SELECT text FROM notes.memories"}, scribe.token)["job"]
    assert mesh.call_json("GET", f"/v1/jobs/{job}/rows", token=scribe.token)["rows"] == [{"text": "goosewing"}]
    with pytest.raises(Refusal):
        mesh.call_json("GET", f"/v1/jobs/{job}/rows")
    for name, connector in [("around", "files"), ("notes", "delta")]:
        with mesh.declare(Source(name, connector, {"path": str(table.parent)}, "cloud")):
            assert "private" in mesh.error(f"SELECT * FROM {name}.memories")


def test_a_table_of_the_first_format_opens_in_a_new_mesh(mesh, tmp_path):
    shutil.unpack_archive(Path(__file__).parents[1] / "compat/memories-1.tar.xz", tmp_path)
    with declare_notes(mesh, tmp_path):
        scribe = Agent(mesh, "agent:scribe", "--org", "clinic", "--acts-for", "berta")
        scribe.remember(n0="replaced")
        assert dict(scribe.read_texts()) == {f"n{n}": f"note {n}" for n in range(11)} | {"n0": "replaced"}
        assert scribe.call("/forget", all=True) == {"forgotten": 11}


def test_wrong_calls_say_why(mesh, table, scribe):
    for path, arguments, why in [
        ("", {"text": " "}, "`text` must be"),
        ("", {"text": "x" * 8193}, "8192 bytes"),
        ("", {"text": "a\0b"}, "NUL"),
        ("", {"text": "x", "id": "a\n"}, "control"),
        ("", {"text": "x", "owner": "other"}, "unknown field"),
        ("/recall", {"limit": 101}, "from 1 to 100"),
        ("/forget", {}, "either"),
    ]:
        with pytest.raises(Refusal, match=why):
            scribe.call(path, **arguments)
    with pytest.raises(Refusal, match="already"):
        mesh.call_json("PUT", "/v1/resources", mesh.call_json("GET", "/v1/resources/source/notes") | {"name": "second"})
    mesh.rows("DROP SOURCE notes")
    with pytest.raises(Refusal, match="GL7004"):
        scribe.recall()


def test_concurrent_changes_survive_a_killed_edge(mesh, table):
    agents, done = [Agent(mesh, f"agent:writer-{n}") for n in range(2)], []

    def repeat(agent, path, **arguments):
        try:
            return agent.call(path, **arguments)
        except Refusal as refusal:
            assert "GL9" not in str(refusal)
            return None

    def write(seed):
        dice, agent, own = random.Random(seed), agents[seed % 2], {}
        for _ in range(12):
            name, text = f"{seed}-{dice.randrange(8)}", dice.randbytes(4000).hex()
            own[name] = text if dice.random() < 0.8 else None
            path, rest = ("", {"text": text}) if own[name] else ("/forget", {})
            done.append(wait_for("the change", partial(repeat, agent, path, id=name, **rest)))
        return [(name, text) for name, text in own.items() if text]

    with ThreadPoolExecutor(8) as pool:
        written = pool.map(write, range(8))
        wait_for("some changes", lambda: len(done) > 20)
        mesh.restart("edge")
        expected = sorted(row for rows in written for row in rows)
    assert read_delta(table) == sorted(agents[0].read_texts() + agents[1].read_texts()) == expected
    assert len(DeltaTable(table).file_uris()) <= 10


def test_what_is_forgotten_leaves_the_disk(mesh, tmp_path, scribe):
    with declare_notes(mesh, tmp_path, ", retention: 1 second") as table:
        scribe.remember(plan="goosewing", other="stays")
        files = [file for file in table.rglob("*.*") if b"goosewing" in read_if_there(file)]
        scribe.call("/forget", id="plan")
        wait_for("the cleaning", lambda: all(b"goosewing" not in read_if_there(file) for file in table.rglob("*.*")))
        assert files and scribe.read_texts() == [("other", "stays")]


def test_no_statement_reads_a_forgotten_memory_in_a_past_version(mesh, table, scribe):
    scribe.remember(plan="goosewing")
    scribe.call("/forget", id="plan")
    for token in (scribe.token, None):
        assert "GL2003" in mesh.error("SELECT text FROM notes.memories FOR VERSION AS OF 1", token)


def test_an_administrator_erases_memories_and_old_ones_expire(mesh, tmp_path, scribe):
    helper, other = Agent(mesh, "agent:helper", "--acts-for", "scribe"), Agent(mesh, "agent:other")
    with declare_notes(mesh, tmp_path) as table:
        for agent in (scribe, helper, other):
            agent.remember(plan="goosewing")
        assert "GL2003" in mesh.error("DROP MEMORIES OF 'other'", scribe.token)
        assert mesh.column("DROP MEMORIES OF 'scribe' IN ORGANISATION 'lab'") == ["0 memories dropped"]
        assert mesh.column("DROP MEMORIES OF 'scribe'") == ["2 memories dropped"]
        assert [agent.recall() for agent in (scribe, helper, other)] == [[], [], ["plan"]]
    with declare_notes(mesh, tmp_path, ", memory_ttl: 1 second"):
        wait_for("the expiry", lambda: read_delta(table) == [])


def read_if_there(file):
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return b""


def test_other_programs_import_and_compact_up_to_the_limit(mesh, table, scribe):
    other = Agent(mesh, "agent:other")
    other.remember(n1="mine")
    rows = [{"owner": '[null,"agent","scribe",null]', "id": f"n{n}", "text": f"note {n}"} for n in range(10_000)]
    schema = DeltaTable(table).to_pyarrow_dataset().schema
    write_deltalake(table, pyarrow.Table.from_pylist(rows, schema), mode="append")
    DeltaTable(table).optimize.compact()
    assert scribe.recall("note 777")[0] == "n777"
    with pytest.raises(Refusal, match="GL7005"):
        scribe.remember(more="too many")
    scribe.remember(n2="replaced")
    assert scribe.call("/forget", id="n1") == {"forgotten": 1}
    scribe.remember(more="fits")
    assert len(scribe.read_texts()) == 10_000 and other.read_texts() == [("n1", "mine")]


def test_the_owner_of_a_damaged_file_can_begin_anew(mesh, table, scribe):
    scribe.remember(a="lost")
    [file] = table.glob("*.parquet")
    file.write_bytes(bytes(file.stat().st_size))
    with pytest.raises(Refusal, match="damaged"):
        scribe.remember(b="next")
    Agent(mesh, "agent:other").remember(c="kept")
    scribe.call("/forget", all=True)
    assert read_delta(table) == [("c", "kept")]


def test_memories_lie_in_a_bucket(mesh, bucket):
    admin = Agent(mesh, "root", "--role", "admin")
    with mesh.declare(bucket.source("notes", "delta", "notes", writable="true", memories="true")):
        admin.remember(a="one", b="two")
        admin.call("/forget", id="a")
        stored = read_delta(bucket.locate("notes/memories"), storage_options=bucket.delta_options)
        assert admin.read_texts() == stored == [("b", "two")]
