"""The chart's Grafana dashboard, defined by one table row per panel."""

import json
from collections.abc import Mapping
from typing import Any, Final

JOB: Final = '{namespace="$namespace", job_name="$job"}'
SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
WIDTH: Final = 12
HEIGHT: Final = 8
COLUMNS: Final = 24

PANELS: Final[tuple[tuple[str, str, Mapping[str, str]], ...]] = (
    ("State", "none", {"{{phase}} {{reason}}": f"fedjob_job_info{JOB}"}),
    ("Committed rounds", "none", {"committed": f"fedjob_aggregator_committed_round{JOB}"}),
    ("Metrics of the model", "none", {"{{metric}}": f"fedjob_aggregator_metric{JOB}"}),
    ("Metrics of clients in training", "none", {"client {{index}} {{metric}}": f"fedjob_client_metric{JOB}"}),
    (
        "Clients",
        "none",
        {"ready": f"fedjob_job_clients_ready{JOB}", "wanted": f"fedjob_job_clients{JOB}"},
    ),
    (
        "GPUs",
        "none",
        {"held": f"fedjob_job_gpus_held{JOB}", "waiting": f"fedjob_job_gpus_waiting{JOB}"},
    ),
    ("Share of the clients' time in training", "percentunit", {"since the start": f"fedjob_job_busy_ratio{JOB}"}),
    (
        "Use of the clients' time",
        "percentunit",
        {
            "{{activity}}": f"fedjob_job_client_seconds_total{JOB} "
            f"/ ignoring (activity) group_left sum without (activity) (fedjob_job_client_seconds_total{JOB})"
        },
    ),
    (
        "Duration of rounds and trainings",
        "s",
        {
            "round": f"rate(fedjob_aggregator_round_seconds_sum{JOB}[$__rate_interval]) "
            f"/ rate(fedjob_aggregator_round_seconds_count{JOB}[$__rate_interval])",
            "training of client {{index}}": f"rate(fedjob_client_training_seconds_sum{JOB}[$__rate_interval]) "
            f"/ rate(fedjob_client_training_seconds_count{JOB}[$__rate_interval])",
        },
    ),
    (
        "Updates",
        "cps",
        {
            "accepted": f"rate(fedjob_aggregator_updates_accepted_total{JOB}[$__rate_interval])",
            "refused": f"sum(rate(fedjob_aggregator_updates_refused_total{JOB}[$__rate_interval]))",
            "rejected or adjusted": f"sum(rate(fedjob_aggregator_updates_judged_total{JOB}[$__rate_interval]))",
        },
    ),
    (
        "Received by the aggregator",
        "Bps",
        {"updates": f"rate(fedjob_aggregator_received_bytes_total{JOB}[$__rate_interval])"},
    ),
    (
        "Memory",
        "bytes",
        {"{{role}} {{index}}": f"process_resident_memory_bytes{JOB}"},
    ),
    (
        "Disk of the aggregator",
        "percentunit",
        {"used": f"1 - fedjob_aggregator_disk_free_bytes{JOB} / fedjob_aggregator_disk_total_bytes{JOB}"},
    ),
    ("All jobs", "none", {"{{namespace}} {{phase}}": "sum by (namespace, phase) (fedjob_jobs) > 0"}),
)
"""Title, unit, and the queries by legend."""


def board() -> str:
    """Return the board as JSON."""
    document = {
        "title": "Federated jobs",
        "uid": "fedjob",
        "tags": ["fedjob"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {"list": _variables()},
        "panels": [_panel(number, *panel) for number, panel in enumerate(PANELS)],
    }
    return json.dumps(document, indent=1) + "\n"


def _variables() -> list[dict[str, Any]]:
    names = '__name__=~"fedjob_job_info|fedjob_client_build_info"'
    queries = {
        "namespace": f"label_values({{{names}}}, namespace)",
        "job": f'label_values({{{names}, namespace="$namespace"}}, job_name)',
    }
    source = {"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus"}
    return [
        source,
        *(
            {"name": name, "type": "query", "datasource": SOURCE, "query": query, "refresh": 2, "sort": 1}
            for name, query in queries.items()
        ),
    ]


def _panel(number: int, title: str, unit: str, queries: Mapping[str, str]) -> dict[str, Any]:
    across = COLUMNS // WIDTH
    return {
        "id": number + 1,
        "type": "timeseries",
        "title": title,
        "datasource": SOURCE,
        "gridPos": {"x": number % across * WIDTH, "y": number // across * HEIGHT, "w": WIDTH, "h": HEIGHT},
        "fieldConfig": {"defaults": {"unit": unit}, "overrides": []},
        "options": {"legend": {"displayMode": "list", "placement": "bottom"}, "tooltip": {"mode": "multi"}},
        "targets": [
            {"refId": chr(ord("A") + place), "datasource": SOURCE, "expr": query, "legendFormat": legend}
            for place, (legend, query) in enumerate(queries.items())
        ],
    }
