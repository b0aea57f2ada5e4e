"""Tests the choice of steps for `tests/run --since` on the files of this repository."""

import re
import subprocess
import unittest

from steps import READERS, ROOT, STEPS_OF_CRATE, list_crates, select_steps

CRATES = list_crates()


def select(*paths):
    return select_steps(list(paths), CRATES)


class StepsTest(unittest.TestCase):
    def test_a_role_needs_the_binary_but_not_the_tests_of_the_engine(self):
        selection = select("actors/src/edge/serve.rs")
        self.assertFalse(selection.is_everything)
        self.assertLessEqual({"unit", "e2e", "lakes", "sql", "simulate", "chaos", "packages"}, selection.steps)
        self.assertLessEqual({"greylag-actors", "greylag-server"}, selection.crates)
        self.assertEqual({name for name in selection.crates if re.search("engine|connectors|cluster", name)}, set())

    def test_a_test_needs_only_its_crate(self):
        selection = select("actors/src/cluster_test/quota_test.rs", "nodes/engine/tests/it/names.rs")
        self.assertEqual(selection.crates, {"greylag-actors", "greylag-engine"})
        self.assertFalse(selection.steps & {"e2e", "lakes", "sql", "scripts"})

    def test_a_file_needs_the_crates_that_include_it(self):
        for name in ["mod.rs", "other.rs"]:
            selection = select(f"nodes/governance/tests/rows_as_cedar/random/{name}")
            self.assertEqual(selection.crates, {"greylag-engine", "greylag-governance"})

    def test_an_unknown_step_is_refused(self):
        for name in ["units", "--lnog", "u.it"]:
            done = subprocess.run([ROOT / "tests/run", name], capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, 2)
            self.assertIn(f"there is no step {name}", done.stderr)

    def test_a_page_needs_the_tests_that_read_it(self):
        self.assertIn("lakes", select("docs/triggers.md").steps)
        self.assertIn("greylag-actors", select("docs/system-tables.md").crates)
        self.assertEqual(select("ARCHITECTURE.md").steps - {"fmt", "clippy", "unit"}, {"build", "databases", "tidy"})

    def test_a_suite_needs_itself_and_those_that_import_it(self):
        self.assertEqual(select("tests/agents/test_mcp.py").steps, {"agents", "build", "databases", "scripts", "tidy"})
        self.assertIn("sql", select("tests/clients/node.py").steps)

    def test_files_that_are_built_in_need_the_binary(self):
        for path in ["nodes/console/web/main.tsx", "nodes/browser/package/index.js", "config/src/node.rs"]:
            self.assertIn("console", select(path).steps, path)

    def test_shared_and_unknown_files_need_everything(self):
        for path in ["Cargo.lock", "actors/Cargo.toml", "tests/run", "tests/databases", "config/clinic/x", "new/file"]:
            self.assertTrue(select(path).is_everything, path)

    def test_every_step_of_the_gate_is_chosen_by_some_change(self):
        script = re.sub("#.*", "", (ROOT / "tests/run").read_text())
        declared = set(re.findall(r"\b(?:step|chaos) ([a-z][a-z0-9-]+) ", script))
        paths = ["protocol/src/lib.rs", *(f"{prefix}x" for prefix, readers in READERS.items() if readers)]
        self.assertEqual(select(*paths).steps, declared)

    def test_the_tables_name_what_exists(self):
        named = set(STEPS_OF_CRATE).union(*(readers.crates for readers in READERS.values() if readers))
        self.assertLessEqual(named, {crate.name for crate in CRATES})
        self.assertEqual([prefix for prefix in READERS if not (ROOT / prefix).exists()], [])


if __name__ == "__main__":
    unittest.main()
