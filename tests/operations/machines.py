"""Nodes that the commands of docs/remote-access.md configure. Each machine of that page is a loopback address."""

import os
import random
import re
import subprocess
from pathlib import Path

from processes import PATIENCE_SECONDS, Process

PAGE = (Path(__file__).resolve().parents[2] / "docs/remote-access.md").read_text()
HOSTS = ["db.example", "a1", "a2", "a3"]
PORTS = {"listen": 7400, "flight": 50051, "postgres": 5439, "http": 8000}
# A busy machine must not look like a lost node.
TIMING = ["timing.idle_timeout_ms=8000", "timing.call_timeout_ms=30000", "timing.stop_grace_ms=3600000"]


def find_blocks(label: str) -> list[str]:
    blocks: list[str] = re.findall(rf"<!-- tested: {label} -->\n```\w+\n(.*?)```", PAGE, re.DOTALL)
    assert blocks, label
    return blocks


class Machines:
    """The machines of one test. Their shells share `folder`, which takes the place of copying files."""

    def __init__(self, binary: Path, folder: Path, processes: list[Process]) -> None:
        self.binary = binary
        self.folder = folder
        self.processes = processes
        network = f"127.{random.randrange(1, 255)}.{random.randrange(255)}"
        self.addresses = {host: f"{network}.{number}" for number, host in enumerate(HOSTS, 1)}
        self.variables = {"PATH": f"{binary.parent}:{os.environ['PATH']}", "HOME": str(folder)}

    def translate(self, text: str) -> str:
        return re.sub(r"\b(db\.example|a[123])\b", lambda host: self.addresses[host[0]], text)

    def try_to_run(self, script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["bash", "-ec", self.translate(script)],
            cwd=self.folder,
            env=self.variables,
            capture_output=True,
            text=True,
            check=False,
            timeout=PATIENCE_SECONDS,
        )

    def run(self, script: str) -> str:
        done = self.try_to_run(script)
        assert done.returncode == 0, script + done.stdout + done.stderr
        return done.stdout

    def locate(self, host: str) -> Path:
        """Returns the folder that stands for /etc/greylag of a machine."""
        return self.folder / self.addresses[host]

    def initialize(self, host: str, command: str) -> str:
        return self.run(command.replace("sudo ", "").replace("/etc/greylag", host))

    def start(self, host: str) -> Process:
        """Starts a node in another working directory. It listens on its machine's address, and not on all."""
        address = self.addresses[host]
        keys = [f"{key}={address}:{port}" for key, port in PORTS.items()] + TIMING
        # Only a server on loopback checks the name by which it is called.
        keys.append(f'http.hosts=["{self.addresses["db.example"]}"]')
        command = [str(self.binary), "node", "--config", str(self.locate(host) / "greylag.toml")]
        working_folder = self.folder / f"work-{address}"
        working_folder.mkdir(exist_ok=True)
        node = Process([*command, *(f"--set={key}" for key in keys)], working_folder / "log", {})
        self.processes.append(node)
        return node

    def wait_for_output(self, node: Process, script: str, text: str) -> None:
        node.wait_for(f"{script}: {text}", lambda: text in self.try_to_run(script).stdout)
