"""Sources and policies of an embedded node, failover of a client, and the examples of docs/python.md."""

import re
import sqlite3
from pathlib import Path

import greylag
import pytest

from machines import BINARY, ROOT, pick_address, run, wait_until_well


def test_the_examples_of_the_page(single, monkeypatch, capsys):
    monkeypatch.setenv("GREYLAG_TOKEN", single.token)
    monkeypatch.setenv("PATH", str(Path(BINARY).parent), prepend=":")
    page, names = (ROOT / "docs/python.md").read_text().replace("127.0.0.1:50051", single.server), {}
    for language, text in re.findall(r"```(\w+)\n(.*?)```", page, re.DOTALL):
        if language == "python":
            exec(text, names)  # noqa: S102
        elif language == "sh":
            run("bash", "-ec", text)
        else:
            assert capsys.readouterr().out == text
    assert "mesh" in names


def test_attaching_again_or_in_vain_changes_nothing(embedded):
    Path("t.csv").write_text("n\n1\n")
    Path("u.csv").write_text("n\n")
    assert [embedded.attach("t.csv"), embedded.attach(Path("t.csv"))] == ["t", "t"]
    before, dead = embedded.export(), f"postgres://ada:sesame@{pick_address()}/x"
    for place, options, code in [
        ("absent.csv", {}, "GL6002"),
        ("u.csv", {"delimitr": ";"}, "GL6002"),
        ("u.csv", {"name": "No name"}, "GL6002"),
        (dead, {}, "GL3002"),
        (dead, {"name": "t"}, "GL3002"),
    ]:
        with pytest.raises(greylag.DatabaseError) as caught:
            embedded.attach(place, **options)
        assert caught.value.code == code and "sesame" not in str(caught.value)
        assert (embedded.export(), embedded.sql("SELECT n FROM t").fetchall()) == (before, [(1,)])
    embedded.sql("SET greylag.dialect = 'prql'")
    embedded.attach("u.csv", name="t")
    assert embedded.sql("from u").fetchall() == []
    with pytest.raises(greylag.ProgrammingError, match="GL1002"):
        greylag.connect().sql("SELECT * FROM u")


def test_files_may_declare_a_view_with_its_source(embedded, tmp_path):
    Path("t.csv").write_text("n\n1\n")
    text = f"kind: View\nname: v\nsql: SELECT n FROM t\n---\nkind: Source\nname: s\nconnector: files\noptions:\n  path: {tmp_path}/t.csv\n"
    Path("all.yaml").write_text(text + "  delimitr: x\n")
    with pytest.raises(greylag.DataError, match="all.yaml`, line 10"):
        embedded.apply("all.yaml")
    Path("all.yaml").write_text(text)
    embedded.sql("SET greylag.dialect = 'prql'")
    embedded.apply("all.yaml")
    assert embedded.sql("from v").fetchall() == [(1,)]


def test_an_impersonated_principal_is_no_administrator(embedded):
    Path("t.csv").write_text("n\n1\n")
    embedded.attach("t.csv")
    ada = embedded.impersonate("ada")
    for call, code in [
        (lambda: ada.sql("SELECT * FROM t"), "GL1002"),
        (ada.export, "GL2003"),
        (lambda: ada.attach("t.csv"), "GL1005"),
        (lambda: ada.impersonate("ada", roles="admin"), "GL1005"),
    ]:
        with pytest.raises(greylag.DatabaseError, match=code):
            call()
    ada.close()
    assert embedded.impersonate("ada", roles="admin").sql("SELECT * FROM t").fetchall() == [(1,)]


def test_limits_apply():
    with pytest.raises(greylag.OperationalError, match="GL6001"):
        greylag.connect(limits={"query_memory": 1})
    sql = "SELECT cardinality(array_agg(n)) FROM generate_series(1, 2000000) AS t (n)"
    assert greylag.connect().sql(sql).fetchall() == [(2000000,)]
    with pytest.raises(greylag.OperationalError, match="GL5004"):
        greylag.connect(limits={"query_memory_bytes_max": 4 << 20}).sql(sql)


def test_a_partial_result_warns(embedded):
    for name in "ab":
        sqlite3.connect(f"{name}.db").executescript(f"CREATE TABLE {name} (n INT); INSERT INTO {name} VALUES (1)")
        embedded.attach(f"{name}.db")
    Path("b.db").unlink()
    embedded.sql("SET greylag.partial_results = true")
    with pytest.warns(greylag.Warning, match="partial"):
        result = embedded.sql("SELECT n FROM a UNION ALL SELECT n FROM b")
    assert (result.fetchall(), result.missing_sources) == ([(1,)], ["b"]) and "without b" in repr(result)


def test_connecting_checks_the_address_and_the_token(rack):
    for url, token, text in [
        (rack[0].server, "wrong", "GL2001"),
        (pick_address(), "x", "GL4013"),
        ("", "x", "GL6001"),
        (None, "x", "need a `url`"),
        ("orders.csv", None, "attach"),
        ("postgres://ada:sesame@127.0.0.1:1/x", None, "attach"),
    ]:
        with pytest.raises(greylag.Error, match=text) as caught:
            greylag.connect(url, token=token)
        assert "sesame" not in str(caught.value)
    db = greylag.connect([pick_address(), rack[0].server], token=rack[0].token)
    with pytest.raises(greylag.ProgrammingError, match="over the limit"):
        db.sql("SELECT length(?)", ["x" * 10**7])
    assert db.sql("SELECT length(?)", ["x" * 10**6]).fetchall() == [(10**6,)]


@pytest.mark.parametrize("value", ["100", "?"])
def test_a_result_continues_after_kill_9(rack, value):
    sql = f"SELECT n, repeat('x', {value}) AS pad FROM generate_series(1, 400000) AS t (n)"
    db = rack[2].connect()
    rows = iter(db.stream(sql, [100] * value.count("?")))
    first = next(rows)[0]
    rack[2].process.kill()
    try:
        assert sorted([first, *(n for n, _ in rows)]) == list(range(1, 400001))
        assert db.sql("SELECT ?", [1]).fetchall() == [(1,)]
    finally:
        rack[2].start()
        wait_until_well(rack)
