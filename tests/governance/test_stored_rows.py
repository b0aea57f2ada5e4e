"""The rows of a materialized view never become more readable because their inputs have changed."""

import pytest

from mesh import Refusal, mask, permit, source, tag, view
from processes import wait_for

DATABASE = "rekeyed"
ROLES = "^rekeyed$"
RENAME_COLUMN = "ALTER TABLE t RENAME ssn TO tax_id"
RENAME_TABLE = "ALTER TABLE t RENAME TO former"
STORED = {"source": "marts"}


@pytest.mark.parametrize(
    ("name", "change", "table", "column", "is_served"),
    [
        ("renamed", RENAME_COLUMN, "t", "tax_id", False),
        ("reused", f"{RENAME_COLUMN}; ALTER TABLE t ADD ssn text", "t", "tax_id", False),
        ("dropped", "ALTER TABLE t DROP ssn", "t", "note", False),
        ("readded", "ALTER TABLE t DROP ssn, ADD ssn text", "t", "note", False),
        ("redefined", "CREATE OR REPLACE VIEW t AS SELECT 'n' AS note, '' AS ssn", "t", "note", False),
        ("undermined", "CREATE OR REPLACE VIEW lowest AS SELECT 'n' AS note, '' AS ssn", "t", "note", False),
        ("neighboured", "CREATE VIEW beside AS TABLE lowest", "t", "note", True),
        ("moved", RENAME_TABLE, "former", "ssn", False),
        ("replaced", f"{RENAME_TABLE}; CREATE TABLE t (LIKE former)", "former", "ssn", False),
        ("widened", "ALTER TABLE t ADD more text; DELETE FROM t", "t", "note", True),
    ],
)
@pytest.mark.sampled(3)
def test_a_mask_that_follows_its_column(mesh, database, analyst, name, change, table, column, is_served):
    connection, url = database
    connection.execute(f"DROP SCHEMA IF EXISTS {name} CASCADE; CREATE SCHEMA {name}; SET search_path = {name}")
    kind = "VIEW" if "VIEW" in change else "TABLE"
    connection.execute(f"CREATE {kind} t AS SELECT 'n' AS note, '111' AS ssn")
    if "lowest" in change:
        connection.execute("ALTER VIEW t RENAME TO lowest; CREATE VIEW low AS TABLE lowest; CREATE VIEW t AS TABLE low")
    mesh.apply(
        source(name, "postgres", url=url, schemas=name),
        permit(name, f"{name}.*.*"),
        tag(name, f"{name}.{name}.t", "ssn"),
        mask(f"{name}-mask", f'Tag::"{name}"'),
        view(f"v_{name}", f"SELECT ssn FROM {name}.{name}.t", materialized=STORED),
    )
    try:
        mesh.rows(f"REFRESH MATERIALIZED VIEW v_{name}")
        mesh.await_rows(f"SELECT ssn FROM marts.v_{name}", [("111",)])
        assert mesh.rows(f"SELECT ssn FROM views.v_{name}", analyst) == [("***",)]
        connection.execute(change)
        mesh.apply(tag(name, f"{name}.{name}.{table}", column))
        for sql in (f"SELECT ssn FROM views.v_{name}", f"SELECT ssn FROM marts.v_{name}"):
            if is_served:
                mesh.await_rows(sql, [("111",)], analyst)
            else:
                assert mesh.answer(sql, analyst) != [("111",)]
    finally:
        mesh.run("drop", "source", name)
        connection.execute(f"DROP SCHEMA {name} CASCADE")


@pytest.mark.parametrize("is_shared", [False, True])
@pytest.mark.parametrize("is_chained", [False, True])
@pytest.mark.parametrize(("column", "expected"), [("ssn", "abc"), ("'none' AS ssn", "none")])
@pytest.mark.sampled(3)
def test_a_mask_that_a_view_below_has_made_needless(mesh, analyst, tmp_path, is_shared, is_chained, column, expected):
    (tmp_path / "people.csv").write_text("ssn\nabc\n")
    daily = STORED | {"refresh_every": "1 day"}
    mesh.apply(
        source("below", "files", path=tmp_path),
        view("below_clean", "SELECT ssn FROM below.people"),
        view("below_middle", "SELECT ssn FROM below_clean", materialized=daily if is_chained else None),
        view("below_top", "SELECT ssn FROM below_middle", materialized=daily, shared=is_shared),
        permit("below", "greylag.views.below_top" if is_shared else "below.*.*"),
        mask("below-mask", 'Column::"greylag.views.below_top.ssn"'),
    )
    try:
        mesh.await_rows("SELECT ssn FROM marts.below_top", [("abc",)])
        (tmp_path / "people.csv").write_text("ssn\nnewer\n")
        mesh.apply(view("below_clean", f"SELECT {column} FROM below.people"))
        if is_chained:
            # The refresh takes over the outdated rows of the middle view.
            mesh.rows("REFRESH MATERIALIZED VIEW below_top")
        mesh.run("drop", "policy", "below-mask")
        assert mesh.rows("SELECT ssn FROM views.below_top", analyst) == [(expected,)]
    finally:
        for name in ("top", "middle", "clean"):
            mesh.run("drop", "view", f"below_{name}")
        mesh.run("drop", "policy", "below")
        mesh.run("drop", "source", "below")


def test_a_cached_result_is_not_judged_by_the_former_name_of_its_column(mesh, database, analyst):
    connection, url = database
    connection.execute("DROP SCHEMA IF EXISTS kept CASCADE; CREATE SCHEMA kept")
    connection.execute("CREATE TABLE kept.t AS SELECT '111' AS ssn")
    kept = source("kept", "postgres", url=url, schemas="kept", cache_ttl="1 hour")
    mesh.apply(kept, permit("kept", "kept.*.*"), mask("kept-mask", 'Column::"kept.kept.t.ssn"'))
    try:
        mesh.await_rows("SELECT * FROM kept.t", [("111",)])
        connection.execute("UPDATE kept.t SET ssn = '2222'; ALTER TABLE kept.t RENAME ssn TO tax_id")
        assert mesh.rows("SELECT * FROM kept.t") == [("111",)]
        mesh.apply(mask("kept-mask", 'Column::"kept.kept.t.tax_id"'))
        rows = wait_for("the new columns", lambda: mesh.rows("SELECT * FROM kept.t", analyst), tolerated=(Refusal,))
        assert rows == [("****",)]
    finally:
        mesh.run("drop", "source", "kept")
        connection.execute("DROP SCHEMA kept CASCADE")


def test_no_increment_is_added_to_the_rows_of_a_former_column(mesh, database):
    connection, url = database
    connection.execute("DROP SCHEMA IF EXISTS swap CASCADE; CREATE SCHEMA swap")
    connection.execute("CREATE TABLE swap.t AS SELECT generate_series(1, 3) AS id, '111' AS ssn")
    growing = view("v_swap", "SELECT id, ssn FROM swap.swap.t", materialized=STORED | {"incremental_by": "id"})
    mesh.apply(source("swap", "postgres", url=url, schemas="swap"), growing)
    try:
        mesh.rows("REFRESH MATERIALIZED VIEW v_swap")
        connection.execute("ALTER TABLE swap.t RENAME ssn TO tax_id; ALTER TABLE swap.t ADD ssn text")
        mesh.rows("REFRESH MATERIALIZED VIEW v_swap")
        mesh.await_rows("SELECT ssn FROM marts.v_swap", [(None,)] * 3)
    finally:
        mesh.run("drop", "source", "swap")
        connection.execute("DROP SCHEMA swap CASCADE")


def test_a_view_of_a_new_table_is_refreshed_by_any_node(mesh, database):
    connection, url = database
    connection.execute("DROP SCHEMA IF EXISTS young CASCADE; CREATE SCHEMA young; CREATE TABLE young.t (id int)")
    mesh.apply(source("young", "postgres", url=url, schemas="young"))
    try:
        mesh.await_rows("SELECT * FROM young.young.t", [])
        for name in ("young_a", "young_b", "young_c"):
            connection.execute(f"CREATE TABLE young.{name} AS SELECT 1 AS id")
            mesh.apply(view(name, f"SELECT id FROM young.young.{name}", materialized=STORED))
            mesh.rows(f"REFRESH MATERIALIZED VIEW {name}")
            mesh.await_rows(f"SELECT id FROM marts.{name}", [(1,)])
    finally:
        mesh.run("drop", "source", "young")
        connection.execute("DROP SCHEMA young CASCADE")


def test_a_source_that_points_elsewhere_opens_no_former_rows(mesh, people, analyst, tmp_path):
    growing = view("v_pointed", "SELECT id, ssn FROM pointed.people", materialized=STORED | {"incremental_by": "id"})
    mesh.apply(source("pointed", "files", path=people), growing)
    mesh.rows("REFRESH MATERIALIZED VIEW v_pointed")
    (tmp_path / "people.csv").write_text("id,region,ssn\n3,north,public\n")
    mesh.apply(source("pointed", "files", path=tmp_path), permit("pointed", "pointed.*.*"))
    rows = wait_for("the view", lambda: mesh.rows("SELECT ssn FROM views.v_pointed", analyst), tolerated=(Refusal,))
    assert rows == [("public",)]
    mesh.rows("REFRESH MATERIALIZED VIEW v_pointed")
    mesh.await_rows("SELECT ssn FROM marts.v_pointed", [("public",)], analyst)


def test_a_url_that_is_sealed_again_counts_as_another_place(mesh, own_database):
    own_database.execute("CREATE TABLE t AS SELECT generate_series(1, 2) AS id")
    reader = mesh.issue_token("reseal")
    mesh.apply(source("rekeyed", "postgres", url="sealed"))
    try:
        mesh.run("seal", "rekeyed", "url", stdin=own_database.admin_url)
        wait_for("the source", lambda: mesh.run("sql", "-c", "TABLE rekeyed.t"), tolerated=(Refusal,))
        mesh.apply(view("v_rekeyed", "SELECT id FROM rekeyed.t", materialized=STORED))
        mesh.rows("REFRESH MATERIALIZED VIEW v_rekeyed")
        own_database.execute("DELETE FROM t")
        mesh.apply(permit("rekeyed", "rekeyed.*.*"))
        mesh.await_rows("SELECT count(*) FROM views.v_rekeyed", [(2,)], reader)
        mesh.run("seal", "rekeyed", "url", stdin=own_database.admin_url)
        mesh.await_rows("SELECT count(*) FROM rekeyed.t", [(0,)], reader)
        assert mesh.rows("SELECT count(*) FROM views.v_rekeyed", reader) == [(0,)]
    finally:
        mesh.run("drop", "source", "rekeyed")
