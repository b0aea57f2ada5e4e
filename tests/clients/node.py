"""A node for tests of clients: started on free ports, with its credentials."""

import contextlib
import os
import pathlib
import sys
import tempfile

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "harness"))
import processes  # noqa: E402
from launcher import DevNode, run_command  # noqa: E402

PATIENCE = 60

free_port = processes.find_free_port


def wait_for(what, condition):
    return processes.wait_for(what, condition, PATIENCE, tolerated=(Exception,))


class Node:
    """`greylag node --dev`, with the port of each gateway in `ports`."""

    def __init__(self, greylag, folder, settings=""):
        self.greylag, self.folder = greylag, folder
        self.process = DevNode(greylag, folder, settings)
        self.ports = self.process.ports

    def wait_until_ready(self):
        self.token = self.process.wait_for_admin_token()
        wait_for("gateways", lambda: self.run("sql", "-c", "SELECT 1"))

    def run(self, *arguments):
        done = run_command(self.greylag, self.ports["flight"], self.token, arguments, seconds=900)
        assert done.returncode == 0, f"greylag {' '.join(arguments)}: {done.stderr}"
        return done.stdout

    def apply(self, *documents):
        """Applies documents, and waits until all tables of their sources are known."""
        file = self.folder / "documents.yaml"
        file.write_text("\n---\n".join(documents))
        self.run("apply", "-f", str(file))
        unknown = "SELECT count(*) AS n FROM system.sources s LEFT JOIN system.tables t ON t.source = s.name AND t.error IS NULL WHERE t.name IS NULL"
        wait_for("tables", lambda: '"n":0' in self.run("sql", "--format", "json", "-c", unknown).replace(" ", ""))

    def stop(self):
        code = self.process.stop(20)
        assert code == 0, f"the node ended with {code}"


@contextlib.contextmanager
def started(greylag, settings=""):
    """A running node with these settings, in TOML. Prints the end of its log if the test fails."""
    with tempfile.TemporaryDirectory() as folder:
        node = Node(os.path.abspath(greylag), pathlib.Path(folder), settings)
        try:
            node.wait_until_ready()
            yield node
        except BaseException:
            sys.stderr.write((node.folder / "node.log").read_text()[-4000:])
            with contextlib.suppress(Exception):
                node.stop()
            raise
        node.stop()
