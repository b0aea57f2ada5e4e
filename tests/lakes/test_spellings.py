"""Policies and statements that name a column as one of its files spells it."""

import json

import pytest

from writers import to_parquet

PADDED = b"id, region, ssn\n1,north,a\n2,south,b\n"
FORBID = 'forbid (principal in Role::"speller", action, {})'
PERMIT = '@id("spellers") @tables("spelled.*.*") permit (principal in Role::"speller", action, resource);'
MASKED = [(1, "north", None), (2, "south", None)]
HIDDEN = [(1, "north"), (2, "south")]


def name_column(table, column):
    return "resource == Column::" + json.dumps(f'spelled.main.{table}."{column}"')


# For each table: annotations, the policy's resource, its conditions, and the rows that it leaves.
POLICIES = {
    "tagged": ('@mask("null")', 'resource is Column in Tag::"spelled"', "", MASKED),
    "scoped": ("", name_column("scoped", " ssn"), "", HIDDEN),
    "compared": ("", "resource is Column", 'when { resource.name == " ssn" }', HIDDEN),
    "trimmed": ("", "resource is Column", 'when { resource.name == "ssn" }', HIDDEN),
    "listed": ("", "resource is Column", 'unless { ["id", "region"].contains(resource.name) }', HIDDEN),
    "filtered": (
        "",
        "resource is Row",
        'when { resource has " region" && resource[" region"] == "south" }',
        [(1, "north", "a")],
    ),
    "in_rows": (
        r'@mask("null") @columns("\" ssn\"")',
        "resource is Row",
        'when { resource has " region" && resource[" region"] like "s*" }',
        [(1, "north", "a"), (2, "south", None)],
    ),
}
# For each table: a file, and a later one that comes first by name and spells `ssn` otherwise.
RENAMED = {
    "csv": ({"2.csv": b"id,ssn\n1,a\n"}, {"1.csv": b"id, SSN\n2,b\n"}),
    "parquet": (
        {"2.parquet": to_parquet({"id": [1], "ssn": ["a"]})},
        {"1.parquet": to_parquet({"id": [2], "SSN": ["b"]})},
    ),
    "folders": ({"ssn=a/1.csv": b"id\n1\n"}, {"SSN=b/1.csv": b"id\n2\n"}),
}


@pytest.fixture(scope="module")
def token(mesh, disk):
    disk.put("spelled", {f"{table}.csv": PADDED for table in POLICIES})
    for table, (files, _) in RENAMED.items():
        disk.put(f"spelled/renamed_{table}", files)
    places = [
        {"tables": "spelled.main.tagged", "columns": '" ssn"'},
        {"tables": "spelled.main.renamed_*", "columns": "ssn"},
    ]
    policies = [PERMIT, '@id("renamed") @mask("null") ' + FORBID.format('resource is Column in Tag::"spelled"') + ";"]
    for table, (annotations, resource, conditions, _) in POLICIES.items():
        head = f'@id("spelled-{table}") @tables("spelled.main.{table}") {annotations}'
        policies.append(f"{head} {FORBID.format(resource)} {conditions};")
    with mesh.declare(disk.source("spelled", "files", "spelled")):
        mesh.apply("spelled.yaml", f"kind: Tag\nname: spelled\non: {json.dumps(places)}\n")
        mesh.apply("spelled.cedar", "\n".join(policies))
        yield mesh.run("token", "bearer", "sam", "--role", "speller").strip()


@pytest.mark.parametrize("table", POLICIES)
def test_a_policy_holds_with_or_without_the_blanks_of_a_header(mesh, token, table):
    assert mesh.rows(f"SELECT * FROM spelled.{table} ORDER BY id", token) == POLICIES[table][-1]


@pytest.mark.parametrize("table", RENAMED)
def test_a_new_file_cannot_rename_a_column_out_of_its_mask(mesh, disk, token, table):
    sql = f"SELECT * FROM spelled.renamed_{table} ORDER BY id"
    assert mesh.rows(sql, token) == [(1, None)]
    disk.put(f"spelled/renamed_{table}", RENAMED[table][1])
    assert mesh.rows(sql, token) == [(1, None), (2, None)]
    assert mesh.read(sql).to_pylist() == [{"id": 1, "SSN": "a"}, {"id": 2, "SSN": "b"}]
    assert mesh.column(f'SELECT "ssn" FROM spelled.renamed_{table} ORDER BY 1') == ["a", "b"]


def test_a_statement_finds_a_column_by_its_header_unless_it_is_hidden(mesh, token):
    sql = """SELECT t." ssn" FROM (SELECT * FROM spelled.{}) t WHERE " region" = 'north'"""
    assert mesh.rows(sql.format("scoped")) == [("a",)]
    assert mesh.rows(sql.format("tagged"), token) == [(None,)]
    assert "GL1003" in mesh.error(sql.format("scoped"), token)
    assert "GL1003" in mesh.error('SELECT " id" FROM spelled.scoped')
