"""Nodes that `greylag init` has configured, and the commands of their users."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import greylag
import pytest
from processes import Process, find_free_port, wait_for

ROOT = Path(__file__).resolve().parents[2]
BINARY = str(Path(sys.executable).with_name("greylag"))
# A busy machine must not look like a lost node.
TIMING = ["timing.idle_timeout_ms=8000", "timing.call_timeout_ms=30000"]


def run(*command, fails=False, **options):
    """Standard output, or all output of a command that must fail."""
    options = {"input": "", "timeout": 900} | options
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert (done.returncode != 0) == fails, done.stdout + done.stderr
    return done.stdout + done.stderr if fails else done.stdout


def need_tools(*names):
    if missing := [name for name in names if not shutil.which(name)]:
        pytest.skip(f"not installed: {', '.join(missing)}")


def need_namespaces():
    need_tools("unshare", "ip")
    if os.geteuid() != 0 or subprocess.run(["unshare", "-mnpf", "true"], check=False).returncode != 0:
        pytest.skip("it needs root and namespaces")


def pick_address():
    return f"127.0.0.1:{find_free_port()}"


def wait_for_rows(connect, sql, rows):
    def has_rows():
        try:
            found = connect().sql(sql).fetchall()
        except greylag.DatabaseError as error:
            found = error
        if found != rows:
            raise OSError(found)
        return True

    wait_for(sql, has_rows)


class Machine:
    def __init__(self, folder, preset, *options, listen=None, token="", variables=None):
        self.folder, self.server, self.variables = folder, pick_address(), variables or {}
        self.config = str(folder / "greylag.toml")
        keys = [*TIMING, f"listen={listen or pick_address()}"]
        if preset != "edge":
            keys += [f"flight={self.server}", f"postgres={pick_address()}", f"http.listen={pick_address()}"]
        run(BINARY, "init", preset, "--dir", folder, *options, *(f"--set={key}" for key in keys), input=token)
        self.start()

    def start(self):
        self.process = Process([BINARY, "node", "--config", self.config], self.folder / "log", self.variables)

    @property
    def token(self):
        return self.process.wait_for("a token", (self.folder / "greylag-data/admin.token").read_text)

    def connect(self):
        return greylag.connect(self.server, token=self.token)

    def run(self, *words, **options):
        return run(BINARY, *words, "--config", self.config, **options)


def start_rack(folder):
    seeds, rack = [pick_address() for _ in range(3)], []
    for number, seed in enumerate(seeds):
        token = ["--token-file", rack[0].folder / "join.token"] if rack else []
        options = ["--seeds", ",".join(seeds), "--advertise", seed, *token]
        rack.append(Machine(folder / f"rack{number}", "rack", *options, listen=seed))
        rack[-1].seed = seed
    wait_until_well(rack)
    return rack


def wait_until_well(rack):
    sql = "SELECT count(*) FROM system.nodes WHERE voter AND status = 'up' AND health <> 'unreachable'"
    for machine in rack:
        wait_for_rows(machine.connect, sql, [(len(rack),)])
