"""The chart's dashboard and alerts, on a real Prometheus that scrapes a real job."""

import json
import re
import shutil
import subprocess

import pytest
import requests
import yaml

from fedjob_operator._api.types import Phase
from tests.support.cluster.jobs import a_job
from tests.support.repository import ROOT
from tests.support.tcp_ports import free_ports
from tests.support.waiting import wait_until

CHART = ROOT / "charts/fedjob"
PROMETHEUS = shutil.which("prometheus")
PHASE = re.compile(r'phase=~?"([^"]*)"')
THRESHOLD = re.compile(r" [<>] [\d.]+$")


def alerts():
    """Return the expression of each alert, without its threshold, for a running job."""
    (group,) = yaml.safe_load((CHART / "alerts.yaml").read_text())["groups"]
    for rule in group["rules"]:
        assert THRESHOLD.search(rule["expr"]), rule["alert"]
        assert {name for found in PHASE.findall(rule["expr"]) for name in found.split("|")} <= set(Phase)
        yield rule["alert"], PHASE.sub('phase="Running"', THRESHOLD.sub("", rule["expr"]))


def panels(namespace, job):
    """Return each dashboard query, with the variables that Grafana sets."""
    values = {"$namespace": namespace, "$job": job, "$__rate_interval": "10s"}
    for panel in json.loads((CHART / "files/board.json").read_text())["panels"]:
        for target in panel["targets"]:
            expression = target["expr"]
            for variable, value in values.items():
                expression = expression.replace(variable, value)
            yield f"{panel['title']}: {target['legendFormat']}", expression


@pytest.mark.skipif(PROMETHEUS is None, reason="no Prometheus on this machine")
def test_every_dashboard_and_alert_query_returns_data(cluster, home, shared_operator, tmp_path):
    job = a_job("j", rounds=100_000, evaluation={"modes": ["Evaluator"]})
    cluster.submit(home, job)
    cluster.until_committed(home, "j", 2)
    targets = [{"targets": [f"127.0.0.1:{shared_operator.metrics_port}"]}]
    for pod in cluster.pods(home, "j"):
        labels = pod["metadata"]["labels"]
        mine = {"namespace": home, "job_name": "j"}
        mine |= {name: labels[f"fedjob.dev/{name}"] for name in ("role", "index")}
        targets.append({"targets": [f"{pod['status']['podIP']}:9090"], "labels": mine})
    scrape = {"job_name": "fedjob", "honor_labels": True, "scrape_interval": "1s", "static_configs": targets}
    (tmp_path / "prometheus.yaml").write_text(
        json.dumps({"rule_files": [str(CHART / "alerts.yaml")], "scrape_configs": [scrape]})
    )
    (port,) = free_ports(1)
    command = [PROMETHEUS, f"--config.file={tmp_path / 'prometheus.yaml'}", f"--storage.tsdb.path={tmp_path / 'data'}"]
    with (tmp_path / "log").open("wb") as log:
        server = subprocess.Popen([*command, f"--web.listen-address=127.0.0.1:{port}"], stdout=log, stderr=log)
    try:

        def found(expression):
            answer = requests.get(
                f"http://127.0.0.1:{port}/api/v1/query", params={"query": expression}, timeout=10
            ).json()
            assert answer["status"] == "success", (expression, answer)
            return answer["data"]["result"]

        def is_up():
            try:
                return len(found("up == 1")) == len(targets)
            except (requests.ConnectionError, requests.JSONDecodeError):  # it is starting
                return False

        wait_until(is_up, "Prometheus to scrape everything")
        queries = dict([*alerts(), *panels(home, "j")])
        wait_until(lambda: found(queries["Duration of rounds and trainings: round"]), "a rate")
        for name, expression in queries.items():
            wait_until(lambda wanted=expression: found(wanted), f"data for: {name}")
    finally:
        server.terminate()
        server.wait()
