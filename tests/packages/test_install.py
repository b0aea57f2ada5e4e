"""Each way of installing, by the commands of docs/install.md."""

import os
import re
import shutil
import sqlite3
import sys
from pathlib import Path

import pytest

from machines import BINARY, ROOT, need_namespaces, need_tools, run

PAGE = (ROOT / "docs/install.md").read_text()
QUERY = """
test "$(greylag sql --local orders.csv crm.db --format json -c 'SELECT name FROM people JOIN orders USING (id)')" = '{"name":"ada"}'
"""
DEMO = "greylag demo --headless\n"
SERVICE = """
unit=$(dirname "$(command -v greylag)")/../lib/systemd/system/greylag.service
test -z "$(systemd-analyze verify "$unit" 2>&1 | grep greylag)"
systemd-analyze security --offline=true --threshold=20 "$unit" | tail -n 1
as_user() { (cd /var/lib/greylag && setpriv --reuid greylag --regid greylag --clear-groups --no-new-privs "$@"); }
as_user $(sed -n 's/^ExecStart=//p' "$unit") > journal 2>&1 &
until as_user greylag sql -c 'SELECT 1' && grep 'new mesh' journal; do kill -0 $!; sleep 0.2; done
MAINPID=$(grep -lx greylag /proc/[0-9]*/comm | cut -d/ -f3) && export MAINPID && eval "$(sed -n 's/^ExecReload=//p' "$unit")"
until grep 'nothing to reload' journal; do kill -0 $!; sleep 0.2; done
test "$(grep -cFf /var/lib/greylag/admin.token journal)" = 0
curl -fsS --noproxy '*' http://127.0.0.1:8000/ | grep '<script'
greylag simulate --help > /dev/null
man greylag-push | grep replace-sources
"""


def find_blocks(label):
    blocks = re.findall(rf"<!-- tested: {label} -->\n```sh\n(.*?)```", PAGE, re.DOTALL)
    assert blocks
    return blocks


@pytest.fixture
def run_alone(pytestconfig, tmp_path):
    need_namespaces()
    shutil.copytree(pytestconfig.getoption("dist_dir"), "dist")
    Path("orders.csv").write_text("id\n1\n")
    sqlite3.connect("crm.db").executescript(
        "CREATE TABLE people (id INT, name TEXT); INSERT INTO people VALUES (1, 'ada')"
    )
    path = f"{tmp_path}/bin:{sys.base_prefix}/bin:/usr/local/bin:/usr/sbin:/usr/bin"
    return lambda *parts: run(
        ROOT / "tests/packages/sandbox", "\n".join(parts), env={"PATH": path, "HOME": str(tmp_path)}
    )


def test_wheels(run_alone):
    said = run_alone(
        *find_blocks("wheels"), 'echo "first answer after $SECONDS s"', QUERY, DEMO, "cd dist; sha256sum -c SHA256SUMS"
    )
    print(said)
    assert " 42 │" in said


def test_tarball(run_alone):
    need_tools("systemd-analyze", "man", "curl")
    run_alone(*find_blocks("tarball"), QUERY, SERVICE)


def test_debian_package(run_alone):
    need_tools("dpkg", "systemd-analyze", "man", "curl")
    first, *others = find_blocks("init")
    life = """
    as_user test -r /etc/greylag/join.token
    bash -c '. /usr/share/bash-completion/completions/greylag; COMP_WORDS=(greylag pu) COMP_CWORD=1
        _greylag greylag pu greylag; test "$COMPREPLY" = push'
    dpkg --install dist/*.deb
    grep shop /etc/greylag/greylag.toml
    dpkg --purge greylag
    test ! -e /usr/bin/greylag -a ! -e /etc/greylag -a -e /var/lib/greylag/admin.token
    """
    # Small images tell dpkg to leave manual pages out.
    whole = "rm -f /etc/dpkg/dpkg.cfg.d/* /var/lib/man-db/auto-update"
    run_alone(whole, *find_blocks("deb"), QUERY, DEMO, SERVICE, first, "cp /etc/greylag/join.token .", *others, life)


def test_cargo_install(pytestconfig, run_alone, tmp_path):
    if not pytestconfig.getoption("long"):
        pytest.skip("it needs --long")
    variables = os.environ | {"URL": ROOT.as_uri(), "CARGO_INSTALL_ROOT": str(tmp_path)}
    # With the checkout's target folder, Cargo would install its binary and compile nothing.
    variables.pop("CARGO_TARGET_DIR", None)
    run("bash", "-ec", *find_blocks("source"), env=variables, timeout=None)
    sources = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    tour = "greylag init && greylag demo --headless --tour governance"
    said = run_alone(f"mount -t tmpfs tmpfs '{sources}'", "greylag --version", QUERY, DEMO, tour)
    assert "not fully optimised" not in said


def test_binary_and_module_agree_about_their_build():
    from greylag import __version__, _native

    first, *rest = run(BINARY, "--version").splitlines()
    assert __version__ in first and rest == [line for line in [_native.BUILD_WARNING] if line]
    for file in ("helm/Chart.yaml", "compose.yaml"):
        assert __version__ in (ROOT / "nodes/packages" / file).read_text()
