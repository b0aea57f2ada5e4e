"""A file of resources is applied as a whole or not at all, and what can have no effect is refused."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from mesh import Refusal, mask, permit, policy, source, tag, view
from processes import wait_for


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
    assert "`coming`" not in status
    assert mesh.apply(*documents).count("unchanged") == 2


def test_below_level_10_the_file_is_checked_first_and_forbids_are_stored_first(single, people):
    single.start('level_max = 9\nlabels.site = "edge"\n')
    documents = [source("old", "files", path=people), permit("open", "old.*.*")]
    with pytest.raises(Refusal, match="nothing was changed"):
        single.apply(*documents, mask("masked", 'Column::"old.main.people.snn"'))
    assert single.rows("SELECT name FROM system.sources") == []
    assert "one by one, forbids first" in single.apply(*documents, mask("masked", 'Column::"old.main.people.ssn"'))
