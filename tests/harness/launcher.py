"""Starts nodes on loopback and runs the command line against them, for all test suites in Python.

A node's files are in the suite's folder: `NAME.toml`, `NAME.log` and the data directory `NAME`. A suite chooses the
nodes of its mesh, and brings its own clients.
"""

import json
import os
import secrets
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from processes import HOST, PATIENCE_SECONDS, Process, find_free_port

# A busy machine must not look like a lost node. Heartbeats are as much slower as the limits are longer: with the usual
# ones, each idle node of a build that is not optimised takes 4 % of a core.
TIMING = """[timing]
heartbeat_ms = 500
election_ms_min = 1500
election_ms_max = 2500
keep_alive_ms = 800
idle_timeout_ms = 4000
call_timeout_ms = 80000
"""


class NodeProcess(Process):
    """`greylag node`, with `settings` as the TOML of its configuration and `options` as further arguments."""

    def __init__(
        self,
        binary: Path | str,
        folder: Path,
        name: str,
        settings: str,
        variables: Mapping[str, str],
        options: Sequence[str] = (),
    ) -> None:
        self.data_dir = folder / name
        file = folder / f"{name}.toml"
        file.write_text(settings)
        command = [os.path.abspath(binary), "node", "--config", str(file), *options]
        super().__init__(command, folder / f"{name}.log", variables)

    def wait_for_admin_token(self) -> str:
        file = self.data_dir / "admin.token"
        return self.wait_for("the admin token", lambda: file.read_text().strip())


class Member(NodeProcess):
    """A node of a mesh. `ports` has the port of `listen`, and that of each gateway."""

    def __init__(
        self,
        binary: Path | str,
        folder: Path,
        name: str,
        ports: Mapping[str, int],
        settings: str,
        variables: Mapping[str, str],
    ) -> None:
        self.name = name
        self.ports = ports
        addresses = "".join(f'{key} = "{HOST}:{port}"\n' for key, port in ports.items())
        super().__init__(
            binary, folder, name, f'name = "{name}"\ndata_dir = "{name}"\n{addresses}{settings}', variables
        )


class DevNode(NodeProcess):
    """`greylag node --dev` on free ports. It inherits all variables, because sources and settings refer to them."""

    def __init__(self, binary: Path | str, folder: Path, settings: str = "") -> None:
        self.ports = find_ports("flight", "postgres", "http", "grpc_web")
        options = ["--dev", "--data-dir", str(folder / "node")]
        for key, port in self.ports.items():
            options += ["--set", f"{key}={HOST}:{port}"]
        super().__init__(binary, folder, "node", settings, os.environ, options)


def find_ports(*gateways: str) -> dict[str, int]:
    """Free ports for one node: for `listen`, and for each of these gateways."""
    return {key: find_free_port() for key in ("listen", *gateways)}


def write_joining(seed_ports: Sequence[int], join_token: str) -> str:
    """The settings with which a node joins the nodes that listen on these ports."""
    seeds = [f"{HOST}:{port}" for port in seed_ports]
    return f'seeds = {json.dumps(seeds)}\njoin_token = "{join_token}"\n'


def write_founding(seed_ports: Sequence[int]) -> str:
    """The settings with which the nodes that listen on these ports form a mesh. All of them need the same text."""
    join_token = f"gl1.-.formation.{secrets.token_hex(16)}"
    return f"expect = {len(seed_ports)}\n{write_joining(seed_ports, join_token)}"


def run_command(
    binary: Path | str,
    flight_port: int,
    token: str,
    arguments: Sequence[str],
    stdin: str = "",
    seconds: float = PATIENCE_SECONDS,
) -> subprocess.CompletedProcess[str]:
    """Runs a `greylag` command against a node. The caller checks the exit code."""
    command = [str(binary), *arguments, "--server", f"{HOST}:{flight_port}", "--token", token]
    return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, timeout=seconds)
