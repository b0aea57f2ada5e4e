"""A dbt project over PostgreSQL and files, built twice with dbt's own adapter for PostgreSQL."""

import json
import os
import subprocess
import sys
from pathlib import Path

from psycopg.conninfo import conninfo_to_dict

from mesh import STATEMENT_SECONDS
from places import Disk
from stored_views import declare_marts, renew_database

SOURCES = [
    {"name": "db", "schema": "db", "tables": [{"name": "sales"}]},
    {"name": "files", "schema": "files", "tables": [{"name": "goals"}]},
]
TESTS = [
    {"name": "id", "data_tests": ["unique", "not_null"]},
    {"name": "region", "data_tests": [{"relationships": {"arguments": {"to": "ref('regions')", "field": "region"}}}]},
]
NEWER = "{% if is_incremental() %} where updated > (select max(updated) from {{ this }}) {% endif %}"
FILES = {
    "seeds/regions.csv": "region,manager,since\nnorth,O'Hara,2020-01-01\nsouth,,2021-06-30\n",
    "models/sales.sql": "select * from {{ source('db', 'sales') }}",
    "models/managed.sql": "select s.id, r.manager from {{ ref('sales') }} s join {{ ref('regions') }} r using (region)",
    "models/progress.sql": """{{ config(materialized='table') }}
        select region, sum(amount) as amount, goal
        from {{ ref('sales') }} join {{ source('files', 'goals') }} using (region) group by 1, 3""",
    "models/appended.sql": """{{ config(materialized='incremental', post_hook='analyze {{ this }}',
        grants={'select': ['analyst', var('reader', 'auditor')]}) }} select * from {{ ref('sales') }}"""
    + NEWER,
    "models/replaced.sql": """{{ config(materialized='incremental', unique_key='id', on_schema_change='sync_all_columns') }}
        select id, amount, updated, {{ var('extra') }} from {{ ref('sales') }}"""
    + NEWER,
    "models/merged.sql": """{{ config(materialized='incremental', unique_key='id', incremental_strategy='merge') }}
        select * from {{ ref('sales') }}"""
    + NEWER,
    "models/total.sql": "{{ config(materialized='materialized_view') }} select sum(amount) as amount from {{ ref('sales') }}",
    "snapshots/history.sql": """{% snapshot history %}
        {{ config(unique_key='id', strategy='timestamp', updated_at='updated') }}
        select * from {{ source('db', 'sales') }} {% endsnapshot %}""",
    "models/schema.yml": json.dumps({"sources": SOURCES, "models": [{"name": "merged", "columns": TESTS}]}),
    "dbt_project.yml": json.dumps({"name": "shop", "profile": "shop", "flags": {"send_anonymous_usage_stats": False}}),
}


def run_dbt(project, *words):
    program = [Path(sys.executable).with_name("dbt"), *words, "--profiles-dir", ".", "--no-use-colors"]
    variables = os.environ | {"DO_NOT_TRACK": "1"}
    done = subprocess.run(
        program, cwd=project, env=variables, capture_output=True, text=True, timeout=STATEMENT_SECONDS, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_project_is_built_twice(mesh, database, tmp_path):
    database.execute("""CREATE TABLE lakes.sales (id int, region text, amount numeric(8, 2), updated timestamp);
        INSERT INTO lakes.sales VALUES (1, 'north', 10, '2020-01-01'), (2, 'south', 20, '2020-01-02')""")
    renew_database(mesh, "sales")
    (tmp_path / "files").mkdir()
    (tmp_path / "files/goals.csv").write_text("region,goal\nnorth,100\nsouth,200\n")
    target = conninfo_to_dict(mesh.locate_postgres())
    target |= {"type": "postgres", "port": int(target["port"]), "schema": "analytics", "threads": 2}
    project = tmp_path / "project"
    for name, text in (FILES | {"profiles.yml": json.dumps({"shop": {"outputs": {"default": target}}})}).items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)

    with mesh.declare(Disk(tmp_path).source("files", "files", "files")), declare_marts(mesh, tmp_path):
        run_dbt(project, "build", "--vars", "extra: region")
        database.execute("""UPDATE lakes.sales SET amount = 11, updated = '2020-01-03' WHERE id = 1;
            INSERT INTO lakes.sales VALUES (3, 'north', 30, '2020-01-03')""")
        run_dbt(project, "build", "--vars", "{extra: 7 as seven, reader: clerk}")
        for sql, expected in [
            ("SELECT * FROM analytics.managed", [(1, "O'Hara"), (2, None), (3, "O'Hara")]),
            ("SELECT * FROM analytics.progress", [("north", 41, 100), ("south", 20, 200)]),
            ("SELECT id, amount FROM analytics.appended", [(1, 10), (1, 11), (2, 20), (3, 30)]),
            ("SELECT id, amount, seven FROM analytics.replaced", [(1, 11, 7), (2, 20, None), (3, 30, 7)]),
            ("SELECT id, amount FROM analytics.merged", [(1, 11), (2, 20), (3, 30)]),
            ("SELECT readers FROM system.written_tables WHERE readers IS NOT NULL", [("ROLE analyst, ROLE clerk",)]),
            ("SELECT * FROM analytics.total", [(61,)]),
            (
                "SELECT id, amount, dbt_valid_to IS NULL FROM analytics.history",
                [(1, 10, False), (1, 11, True), (2, 20, True), (3, 30, True)],
            ),
        ]:
            assert sorted(mesh.rows(sql)) == expected, sql
        assert mesh.column("SELECT count(*) FROM system.written_tables") == [9]
        run_dbt(project, "docs", "generate", "--vars", "extra: 7 as seven")
    catalog = json.loads((project / "target/catalog.json").read_text())
    assert len(catalog["nodes"]) == 9 and len(catalog["sources"]) == 2 and not catalog["errors"]
    assert catalog["nodes"]["model.shop.merged"]["columns"]["amount"]["type"] == "numeric(8,2)"
    assert catalog["nodes"]["model.shop.total"]["metadata"]["type"] == "MATERIALIZED VIEW"
