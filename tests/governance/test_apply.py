"""A file of resources is applied as a whole or not at all, and what can have no effect is refused."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from mesh import Refusal, mask, permit, policy, source, tag, view
from processes import wait_for


def forbid(resource, condition="true"):
    return policy("f", f'@tables("typo.main.people") forbid (principal, action, {resource}) when {{ {condition} }};')


@pytest.mark.parametrize(
    ("wrong", "cause"),
    [
        (mask("m", 'Column::"typo.main.people.ssn"', "ful"), "GL6003"),
        (mask("m", 'Column::"typo.main.people.snn"'), "no column `snn`"),
        (mask("m", 'Table::"typo.main.peple"'), "no table `typo.main.peple`"),
        (mask("m", 'Tag::"pi"'), "no tag `pi`"),
        (mask("m", 'Column::"greylag.views.fine.snn"'), "no column `snn`"),
        (mask("m", 'Column::"marts.main.fine.snn"'), "no column `snn`"),
        (permit("p", "greylag.views.fine"), "is no shared view"),
        (
            policy(
                "m",
                '@tables("typo.main.people") @columns("ssn, nme") @mask("full") '
                "forbid (principal, action, resource is Row);",
            ),
            "no column `nme`",
        ),
        (forbid("resource is Row", 'resource has regoin && resource.regoin == "south"'), "no column `regoin`"),
        (forbid("resource is Column", 'resource.name == "snn"'), "no column `snn`"),
        (forbid("resource", "principal has organization"), "no attribute `organization`"),
        (forbid('resource in Table::"typo.main.staff"'), "which `@tables` leaves out"),
        (policy("f", 'forbid (principal == Role::"a", action, resource);'), "write `principal in Role"),
        (
            policy("m", '@mask("full") forbid (principal, action == Action::"describe", resource is Column);'),
            "`select`",
        ),
        ({"kind": "User", "name": "u", "issuer": "accounts.google.com"}, "is an alias"),
        ({"kind": "User", "name": "u", "issuer": "https://kubernetes.default.svc.cluster.local"}, "write `k8s:u`"),
        (forbid("resource", 'principal.hasTag("region")'), "is an attribute"),
        (forbid("resource", 'context.origin == "postgresql"'), "never `postgresql`"),
        (forbid("resource", 'principal is Agent && "MCP" != context.origin'), "never `MCP`"),
        (forbid("resource", "principal is Agent && [6, 0].contains(context.weekday)"), "never 0, but from 1 to 7"),
        (forbid("resource", "context has orgin"), "never has `orgin`"),
        (forbid("resource", "context.claimed has framwork"), "never has `framwork`"),
        (forbid("resource", 'principal == Group::"a"'), "write `principal in Group"),
        (forbid("resource", "principal is Role"), "write `principal in Role"),
        (forbid("resource is Row", 'resource == Table::"typo.main.people"'), "a row is only `in`"),
        (forbid('resource is Row in Column::"typo.main.people.ssn"'), "never `in` a column"),
        (forbid("resource", 'context.tables.contains("typo.staff")'), "names of the form"),
        (forbid("resource", 'context.tables.contains("typo.main.staf")'), "no table"),
        (permit("p", "typo.main.peple"), "no table"),
        (tag("t", "typo.main.people", "snn"), "no column `snn`"),
        (view("wrong", "SELECT snn FROM fine"), "GL1003"),
        ({"kind": "Description", "name": "typo", "terms": ["unknown"]}, "no term"),
    ],
)
@pytest.mark.parametrize("options", [[], ["--dry-run"]])
def test_one_wrong_resource_changes_nothing(mesh, people, wrong, cause, options):
    before = mesh.run("export")
    fine = view("fine", "SELECT * FROM typo.people", materialized={"source": "marts"})
    with pytest.raises(Refusal, match=cause):
        mesh.apply(source("typo", "files", path=people), permit("typo", "typo.*.*"), fine, wrong, options=options)
    assert mesh.run("export") == before


@pytest.mark.parametrize(
    ("resource", "warning"),
    [
        (forbid("resource is Column", 'resource.name == "ssn" && principal has organisation'), None),
        (forbid('resource in Table::"typo.main.people"', "resource has region && principal has region"), None),
        (forbid('resource == Table::"typo.main.people"'), "does not forbid `select`"),
        (forbid("resource", 'context.claimed has framework && context.tables.contains("typo.main.staff")'), None),
        (forbid("resource is Row", 'context has origin && principal is Agent && resource in Source::"typo"'), None),
        (forbid("resource", 'context.origin == "mcp" && [6, 7].contains(context.weekday) && context.hour < 24'), None),
        (permit("p", "marts.main.fine"), "share its view"),
        ({"kind": "User", "name": "k8s:u", "issuer": "https://kubernetes.default.svc.cluster.local"}, None),
        ({"kind": "User", "name": "u", "issuer": "https://frist.example"}, "has no issuer"),
    ],
)
def test_what_may_have_an_effect_gets_at_most_a_warning(mesh, people, resource, warning):
    fine = view("fine", "SELECT * FROM typo.people", materialized={"source": "marts"})
    output = mesh.apply(source("typo", "files", path=people), fine, resource, options=["--dry-run"])
    assert warning in output if warning else "warning" not in output


@pytest.mark.parametrize(
    "restriction", [forbid('resource is Row in Tag::"t"'), forbid("resource is Row", 'resource in Tag::"t"')]
)
def test_a_row_is_not_in_the_tag_of_its_column(mesh, people, restriction):
    others = [source("typo", "files", path=people), restriction]
    with pytest.raises(Refusal, match="only on columns"):
        mesh.apply(*others, tag("t", "typo.main.people", "ssn"))
    assert "warning" not in mesh.apply(*others, tag("t", "typo.main.people", None), options=["--dry-run"])


def test_no_change_of_a_tag_or_attribute_disables_a_forbid(mesh):
    text = (
        'forbid (principal, action, resource in Tag::"used") when { principal has rank && principal.hasTag("hall") };'
    )
    mesh.apply(
        tag("used", "shop.main.orders", "id"),
        {"kind": "Attribute", "name": "rank", "type": "text"},
        policy("uses", text),
    )
    changes = [
        lambda: mesh.run("drop", "tag", "used"),
        lambda: mesh.run("drop", "attribute", "rank"),
        lambda: mesh.apply({"kind": "Attribute", "name": "hall", "type": "text"}),
    ]
    for change in changes:
        with pytest.raises(Refusal, match="would disable policy `uses`"):
            change()
    mesh.run("drop", "policy", "uses")
    for change in changes:
        change()


def test_a_condition_on_a_type_that_cedar_lacks_is_refused(mesh):
    text = '@tables("greylag.views.scores") forbid (principal, action, resource is Row) when { resource has score };'
    with pytest.raises(Refusal, match="because of its type"):
        mesh.apply(view("scores", "SELECT 1.5::float8 AS score"), policy("scores", text))


def test_an_unchanged_view_keeps_a_table_whose_short_name_has_become_ambiguous(mesh, tmp_path):
    (tmp_path / "namesake.csv").write_text("id\n1\n")
    short = view("short_name", "SELECT id FROM namesake")
    mesh.apply(source("earlier", "files", path=tmp_path), short)
    assert "short_name: unchanged" in mesh.apply(source("later", "files", path=tmp_path), short)
    with pytest.raises(Refusal, match="`earlier` is unavailable"):
        mesh.apply(source("earlier", "sqlite", path=tmp_path / "absent.db"), short)


def test_a_source_that_no_node_could_serve_is_refused_with_that_cause_if_a_view_needs_it(mesh, people):
    remote = source("remote", "files", path=people)
    documents = [view("remote_numbers", "SELECT ssn FROM remote.people")]
    assert "would be created" in mesh.apply(remote, *documents, options=["--dry-run"])
    with pytest.raises(Refusal, match="no node that is up has its labels"):
        mesh.apply(remote | {"labels": {"site": "nowhere"}}, *documents, options=["--dry-run"])


def test_no_reader_sees_a_permit_without_the_masks_of_its_file(mesh, people, analyst):
    fillers = [permit(f"filler-{number}", "whole.main.staff") for number in range(50)]
    documents = [permit("whole", "whole.*.*"), *fillers, mask("whole-mask", 'Tag::"whole"')]
    documents += [view("whole_ssn", "SELECT ssn FROM whole.people"), tag("whole", "whole.main.people", "ssn")]
    with ThreadPoolExecutor(1) as pool:
        applying = pool.submit(mesh.apply, *documents, source("whole", "files", path=people))
        read = "SELECT DISTINCT ssn FROM whole.people"
        assert wait_for("rows", lambda: mesh.rows(read, analyst), tolerated=(Refusal,), poll_seconds=0) == [("***",)]
        assert "warning" not in applying.result()
    assert mesh.rows("SELECT DISTINCT ssn FROM whole_ssn", analyst) == [("***",)]
    recorded = "SELECT count(*) FROM system.audit WHERE action = 'put policy' AND statement LIKE 'filler-%'"
    mesh.await_rows(recorded, [(50,)])
    assert mesh.rows("SELECT count(DISTINCT changed) FROM system.policies WHERE id ~ '^(whole|filler)'") == [(1,)]
    assert mesh.apply(*documents).count("unchanged") == len(documents)


def test_targets_that_are_lost_or_still_to_come_are_problems(mesh, tmp_path):
    file = tmp_path / "t.csv"
    file.write_text("id,ssn\n1,a\n")
    documents = [tag("lost", "lost.main.t", "ssn"), mask("lost", 'Column::"lost.main.t.ssn"')]
    rows = '@tables("lost.main.t") forbid (principal in Role::"a", action, resource is Row) when { resource has ssn };'
    documents.append(policy("lost-rows", rows))
    mesh.apply(source("lost", "files", path=tmp_path), *documents)
    mesh.run("sql", "-c", "SELECT ssn FROM lost.t")
    assert "`lost`" not in mesh.run("status")
    assert "warning" in mesh.apply(tag("coming", "lost.main.t", "tax_id*"))
    file.write_text("id,tax_id\n1,a\n")
    # The catalog does not have the new column yet.
    mesh.apply(tag("new", "lost.main.t", "tax_id"))
    status = mesh.run("status")
    assert "policy `lost`: there is no column `ssn`" in status
    assert "tag `lost`: there is no column `ssn`" in status
    assert "policy `lost-rows`: there is no column `ssn`" in status
    assert "`coming`" not in status
    assert mesh.apply(*documents).count("unchanged") == 3


def test_below_level_10_the_file_is_checked_first_and_forbids_are_stored_first(single, people):
    single.start('level_max = 9\nlabels.site = "edge"\n')
    documents = [source("old", "files", path=people), permit("open", "old.*.*")]
    with pytest.raises(Refusal, match="nothing was changed"):
        single.apply(*documents, mask("masked", 'Column::"old.main.people.snn"'))
    assert single.rows("SELECT name FROM system.sources") == []
    assert "one by one, forbids first" in single.apply(*documents, mask("masked", 'Column::"old.main.people.ssn"'))
