"""The alert rules and the dashboard of `config/monitoring`, with a real Prometheus that reads the mesh."""

import json
import re
import subprocess

import pytest

from mesh import ROOT, wait_for
from processes import find_free_port

MONITORING = ROOT / "config/monitoring"


@pytest.fixture(scope="module")
def programs(pytestconfig):
    return pytestconfig.getoption("prometheus") or pytest.skip("Debian's package of Prometheus cannot be had")


@pytest.mark.parametrize("words", [("check", "rules", "alerts.yml"), ("test", "rules", "alerts_test.yml")])
def test_promtool_accepts_the_rules(programs, words):
    done = subprocess.run([programs / "promtool", *words], cwd=MONITORING, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_rules_and_panels_name_only_metrics_that_exist():
    known = set(re.findall(r"greylag_\w+", (ROOT / "docs/metrics.md").read_text()))
    for name in ("alerts.yml", "grafana.json"):
        used = re.findall(r"(greylag_\w+?)(?:_bucket|_count)?\b", (MONITORING / name).read_text())
        assert used and set(used) <= known


def test_each_panel_has_data(programs, mesh, shopper, tmp_path):
    targets = [f"127.0.0.1:{node.ports['metrics']}" for node in mesh.racks]
    job = {"job_name": "greylag", "scrape_interval": "1s", "static_configs": [{"targets": targets}]}
    (tmp_path / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    address = f"127.0.0.1:{find_free_port()}"
    command = [programs / "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    server = subprocess.Popen([*command, f"--web.listen-address={address}"], cwd=tmp_path, stderr=subprocess.DEVNULL)

    def evaluate(expression):
        mesh.racks[2].select("SELECT count(*) FROM orders", shopper)
        mesh.racks[2].refuse("SELECT wrong FROM orders", shopper)
        expression = expression.replace("$__rate_interval", "1m").replace("$instance", ".*")
        reply = mesh.http.get(f"http://{address}/api/v1/query", params={"query": expression})
        assert reply.status_code == 200, reply.text
        return reply.json()["data"]["result"]

    try:
        for panel in json.loads((MONITORING / "grafana.json").read_text())["panels"]:
            for target in panel["targets"]:
                wait_for(panel["title"], lambda target=target: evaluate(target["expr"]))
        errors = evaluate('greylag_agent_errors_total{organisation="shop",agent="buyer",code="GL1003"}')
        assert float(errors[0]["value"][1]) >= 1
    finally:
        server.kill()
