#!/usr/bin/env python3
"""Finds the steps of tests/run that the changes since a commit can affect, committed or not.

Usage: tests/since/steps.py COMMIT

It prints `everything`, or a line with the steps and a line with the crates whose tests are to run. A file that no rule
here knows affects everything.
"""

import functools
import json
import os
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

SQL_STEPS = {"sql", "staged", "kept", "functions", "expressions", "column-types", "grammar", "grammar-staged"}
CLIENT_STEPS = {"adbc", "clients", "dialects"} | SQL_STEPS
PACKAGE_STEPS = {"pack", "packages"}
TOURS = {"demo", "tour", "hostile", "governance", "scale"}
CRATE_STEPS = {"fmt", "clippy", "unit"}
E2E_STEPS = {"chaos", "e2e", "newest", "old-clients", "old-release"}
SUITES = {"access", "agents", "clinic", "console", "doctests", "lakes", "operations", "simulate", "soak"}

# The steps that run the binary of this crate.
BINARY = "greylag"
BINARY_STEPS = CLIENT_STEPS | E2E_STEPS | PACKAGE_STEPS | SUITES | TOURS

# The steps that test a crate apart from `unit`.
STEPS_OF_CRATE = {
    "greylag-browser": {"module"},
    "greylag-cluster": {"multicast"},
    "greylag-connectors-databases": {"newest"},
    "greylag-engine": {"newest"},
    "greylag-python": PACKAGE_STEPS,
    "greylag-simulations": PACKAGE_STEPS | {"e2e", "planted", "simulate"},
    "greylag-tests": E2E_STEPS,
}


@dataclass(frozen=True)
class Readers:
    """The steps that read a folder, and the crates whose tests do."""

    steps: set[str] = field(default_factory=set)
    crates: set[str] = field(default_factory=set)


# The files that are no source of the crate whose folder they are in. The longest prefix counts. `None` stands for
# everything.
READERS: dict[str, Readers | None] = {
    ".github/": Readers(PACKAGE_STEPS),
    "config/": None,
    "deny.toml": Readers({"deny", "advisories"}),
    "docs/pictures/": Readers(),
    "nodes/packages/": Readers(PACKAGE_STEPS),
    "rustfmt.toml": Readers({"fmt"}),
    "simulations/planted/": Readers({"planted"}),
    "tests/": None,
    "tests/agents/": Readers({"agents"}),
    "tests/chaos/": Readers(crates={"greylag-tests"}),
    "tests/clients/": Readers(CLIENT_STEPS),
    "tests/compat/": Readers({"access", "console", "lakes"}, {"greylag-cluster", "greylag-protocol", "greylag-tests"}),
    "tests/console/": Readers({"console"}),
    "tests/dialects/": Readers({"dialects"}, {"greylag-dialects"}),
    "tests/e2e/": Readers(crates={"greylag-tests"}),
    "tests/governance/": Readers({"access"}),
    "tests/harness/": Readers(CLIENT_STEPS | PACKAGE_STEPS | {"access", "agents", "lakes", "operations", "soak"}),
    "tests/lakes/": Readers(PACKAGE_STEPS | {"lakes"}),
    "tests/lint-crates": Readers({"clippy"}),
    "tests/lint-scripts": Readers(),
    "tests/operations/": Readers({"operations", "soak"}),
    "tests/packages/": Readers(PACKAGE_STEPS),
    "tests/since/": Readers({"since"}),
    "tests/sql/": Readers(SQL_STEPS | {"clients"}, {"greylag-engine"}),
    "tests/sql/grammar/": Readers({"grammar", "grammar-staged"}),
    "tests/sql/tpch/": None,
}

# The build of the console bundles the browser's library, which Cargo does not know.
BUNDLED_BY = {"greylag-browser": "greylag-console"}


@dataclass(frozen=True)
class Crate:
    name: str
    folder: str
    dependencies: set[str]


@dataclass
class Selection:
    is_everything: bool = False
    # The code rules read every file.
    steps: set[str] = field(default_factory=lambda: {"build", "databases", "tidy"})
    crates: set[str] = field(default_factory=set)

    def add_tests_of(self, crate: str) -> None:
        self.crates.add(crate)
        self.steps |= CRATE_STEPS | STEPS_OF_CRATE.get(crate, set())


def run_tool(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def list_crates() -> list[Crate]:
    packages = json.loads(run_tool("cargo", "metadata", "--no-deps", "--format-version", "1"))["packages"]
    crates = []
    for package in packages:
        folder = Path(package["manifest_path"]).parent.relative_to(ROOT)
        dependencies = {dependency["name"] for dependency in package["dependencies"] if "path" in dependency}
        dependencies |= {bundled for bundled, bundler in BUNDLED_BY.items() if bundler == package["name"]}
        crates.append(Crate(package["name"], f"{folder}/", dependencies))
    return crates


def list_changed_files(commit: str) -> list[str]:
    changed = run_tool("git", "diff", "--name-only", "--no-renames", "-z", commit, "--")
    untracked = run_tool("git", "ls-files", "--others", "--exclude-standard", "-z")
    return [path for path in (changed + untracked).split("\0") if path]


def list_dependents(name: str, crates: list[Crate]) -> set[str]:
    """Returns the crate and all crates that are built on it."""
    found = {name}
    while more := {crate.name for crate in crates if crate.dependencies & found} - found:
        found |= more
    return found


def find_owner(path: str, crates: list[Crate]) -> Crate | Readers | None:
    """Returns the crate that a file is a source of, or else its readers."""
    owners: dict[str, Crate | Readers | None] = {}
    for crate in crates:
        owners[crate.folder] = crate
        owners[f"{crate.folder}src/"] = crate
    owners |= READERS
    prefixes = [prefix for prefix in owners if path.startswith(prefix)]
    return owners[max(prefixes, key=len)] if prefixes else None


def is_test(path: str, crate: Crate) -> bool:
    return path.startswith(f"{crate.folder}tests/") or path.endswith("_test.rs") or "_test/" in path


def list_readers_of_page(page: str) -> list[str]:
    """Returns the files that name a page outside a comment. Tests run its examples, or compare it with the code."""
    search = ["git", "grep", "--untracked", "-IF", "-z", "-e", Path(page).name, "--", ":!*.md", ":!tests/since"]
    found = subprocess.run(search, cwd=ROOT, check=False, stdout=subprocess.PIPE, text=True).stdout
    matches = (line.partition("\0") for line in found.splitlines())
    return sorted({path for path, _, text in matches if not text.lstrip().startswith(("//", "#", "/*", "--"))})


@functools.cache
def find_includers() -> dict[str, set[str]]:
    """Returns for each file or folder the Rust files that compile it in. These may belong to another crate."""
    pattern = r'(#\[path = |include(_str|_bytes)?!\()"[^"]+'
    includers: dict[str, set[str]] = {}
    for line in run_tool("git", "grep", "--untracked", "-zoE", pattern, "--", "*.rs").splitlines():
        includer, _, inclusion = line.partition("\0")
        _, _, relative = inclusion.partition('"')
        included = os.path.normpath(Path(includer).parent / relative)
        # A `mod.rs` brings the other files of its folder along.
        includers.setdefault(included.removesuffix("mod.rs"), set()).add(includer)
    return includers


def add_file(selection: Selection, path: str, crates: list[Crate], only_tests: bool) -> None:
    owner = find_owner(path, crates)
    if owner is None:
        selection.is_everything = True
    elif isinstance(owner, Readers):
        selection.steps |= owner.steps
        for name in owner.crates:
            selection.add_tests_of(name)
    elif only_tests or is_test(path, owner):
        selection.add_tests_of(owner.name)
    else:
        dependents = list_dependents(owner.name, crates)
        for name in dependents:
            selection.add_tests_of(name)
        if BINARY in dependents:
            selection.steps |= BINARY_STEPS


def select_steps(paths: list[str], crates: list[Crate]) -> Selection:
    selection = Selection()
    for path in paths:
        if path.endswith("Cargo.toml"):
            # The features of one crate's dependencies are those of the whole workspace.
            selection.is_everything = True
        elif path.endswith(".md"):
            for reader in list_readers_of_page(path):
                add_file(selection, reader, crates, only_tests=True)
        else:
            includers = [files for prefix, files in find_includers().items() if path.startswith(prefix)]
            for changed in {path}.union(*includers):
                add_file(selection, changed, crates, only_tests=False)
            if not path.endswith(".rs"):
                selection.steps.add("scripts")
    if "chaos" in selection.steps:
        selection.steps |= {"chaos-a", "chaos-b", "chaos-links", "chaos-zones"}
    return selection


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    try:
        commit = run_tool("git", "rev-parse", "--quiet", "--verify", "--end-of-options", f"{sys.argv[1]}^{{commit}}")
    except subprocess.CalledProcessError:
        sys.exit(f"`{sys.argv[1]}` is not a commit of this repository")
    selection = select_steps(list_changed_files(commit.strip()), list_crates())
    if selection.is_everything:
        print("everything")
        return
    print(*sorted(selection.steps))
    print(*sorted(selection.crates))


if __name__ == "__main__":
    main()
