"""A private Prometheus that scrapes nodes every second, and evaluates rules as often."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from mesh import ROOT, Mesh
from processes import HOST, Process, find_free_port

MONITORING = ROOT / "config/monitoring"


class Prometheus(Process):
    def __init__(self, programs: Path, mesh: Mesh, folder: Path, rule_files: Sequence[Path] = ()) -> None:
        self.http = mesh.http
        self.address = f"{HOST}:{find_free_port()}"
        targets = [f"{HOST}:{node.ports['metrics']}" for node in mesh.racks]
        settings = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(file) for file in rule_files],
            "scrape_configs": [{"job_name": "greylag", "static_configs": [{"targets": targets}]}],
        }
        (folder / "prometheus.yml").write_text(json.dumps(settings))
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={self.address}"]
        super().__init__([str(programs / "prometheus"), *options], folder / "prometheus.log", {})

    def evaluate(self, expression: str) -> list[dict[str, Any]]:
        reply = self.http.get(f"http://{self.address}/api/v1/query", params={"query": expression})
        assert reply.status_code == 200, reply.text
        return reply.json()["data"]["result"]
