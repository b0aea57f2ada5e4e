"""The alert rules and the dashboard of `config/monitoring`, with a real Prometheus that reads the mesh."""

import json
import re
import subprocess

import pytest

from mesh import ROOT, wait_for
from prometheus import MONITORING, Prometheus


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
    server = Prometheus(programs, mesh, tmp_path)

    def evaluate(expression):
        mesh.racks[2].select("SELECT count(*) FROM orders", shopper)
        mesh.racks[2].refuse("SELECT wrong FROM orders", shopper)
        return server.evaluate(expression.replace("$__rate_interval", "1m").replace("$instance", ".*"))

    try:
        for panel in json.loads((MONITORING / "grafana.json").read_text())["panels"]:
            for target in panel["targets"]:
                wait_for(panel["title"], lambda target=target: evaluate(target["expr"]))
        errors = evaluate('greylag_agent_errors_total{organisation="shop",agent="buyer",code="GL1003"}')
        assert float(errors[0]["value"][1]) >= 1
    finally:
        server.kill()
