"""A study whose members each reach their server through a recording proxy."""

import json
from contextlib import ExitStack, contextmanager
from functools import partial

from tests.support.cohorts import COLUMNS, cohort, write_table
from tests.support.outside import hand_started
from tests.support.recording_proxy import recording_proxy
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

SITES = ("north", "south", "lake")
MASKED = {"privacy": {"secureAggregation": {}, "columns": COLUMNS}}


def audit_lines(folder):
    file = folder / "audit.jsonl"
    return [json.loads(line) for line in file.read_text().split("\n")[:-1]] if file.is_file() else []


def write_site(folder, seed=0):
    """Write a table and a policy; return the policy's file."""
    folder.mkdir(exist_ok=True)
    write_table(folder / "patients.csv", cohort(seed) | {"insurer": ["a", "b"] * 75})
    data = {"patients": {"name": "table", "path": "patients.csv", "ignore": ["insurer"]}}
    policy = {"data": data, "trainers": ["builtin:logistic"], "statistics": {}, "trustResearchers": True}
    (folder / "site.yaml").write_text(json.dumps(policy), encoding="utf-8")
    return folder / "site.yaml"


@contextmanager
def proxied_study(folder, sites, decide, **changes):
    """Yield the run. ``decide`` is that of the proxies, with the site's name first."""
    address, tokens = f"127.0.0.1:{free_port()}", folder / "tokens"
    spec = {
        "rounds": 2,
        "model": {"name": "logistic"},
        "data": {"name": "patients", "parameters": {"label": "ill", "positive": [1]}},
        "evaluation": {"modes": ["Clients"]},
        "clientGroups": [{"name": "hospitals", "external": {"members": list(sites)}}],
    }
    file = write_manifest(folder, manifest("study", **spec | changes))
    tokens.mkdir()
    with ExitStack() as stack:
        for seed, name in enumerate(sites):
            (tokens / name).write_text(token := f"token-of-{name}", encoding="utf-8")
            options = ("--site", str(write_site(folder / name, seed)), "--state-dir", str(folder / name))
            url = stack.enter_context(recording_proxy(address, partial(decide, name)))
            stack.enter_context(hand_started(folder / name, url, 1, *options, FEDJOB_REGISTRATION_TOKEN=token))
        settings = {"FEDJOB_MEMBER_TOKENS": str(tokens)}
        yield stack.enter_context(live_run(file, folder / "run", "--listen", address, settings=settings))
