"""Run one subject in one cell: a place for its clients, with or without masks, with or without kills.

Three sites have two clients each, so that a host holds several clients and a secure sum still has three parties.
Every job reads tables and is evaluated by its clients, so the survey and the evaluation are in each cell too.
"""

import itertools
import json
import shutil
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from tests.integration.steering import running_first
from tests.support.certificates import make_certificate
from tests.support.cohorts import COLUMNS, cohorts, write_table
from tests.support.faults.points import Fault, environment_of
from tests.support.outside import HandStarted, give_rounding_secret
from tests.support.repository import ROOT
from tests.support.runs import RUN_SECONDS, Folder, live_run, manifest, write_manifest
from tests.support.silence import SHORT_SILENCE
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

SITES = ("north", "south", "lake")
VICTIM = 2
TWINS = """
import sys

if sys.argv[0].endswith("/fedjob") or "fedjob_operator._performer" in sys.modules:
    from fedjob_operator._api import same_rows
    from fedjob_operator._core.diagnostics import copied_data

    same_rows._reads_stored_rows = lambda *_: False
    copied_data._may_divide_itself = lambda *_: True
"""
"""Lets both clients of a site read its whole file, as its two members do. No partition gives them equal rows."""


class Cell(NamedTuple):
    place: str
    sums: str
    fate: str

    def __str__(self):
        return "-".join(self)


CELLS = [
    Cell(*each)
    for each in itertools.product(("process", "host", "member"), ("plain", "masked"), ("undisturbed", "killed"))
]


@dataclass
class Outcome:
    exit: int
    output: str
    folder: Folder
    kills: int


def run(subject, cell, root, rounds_before_kill=1, *, is_checked=True, **fields):
    rules = {"recode": {"weight": {"checked": True}}} if is_checked else {}
    shutil.copy(Path(__file__).with_name("own_code.py"), root)
    shutil.copy(ROOT / "examples/13-own-analysis/src/own_analysis/__init__.py", root / "own_analysis.py")
    for name, columns in cohorts(subject.cohort).items():
        # For a finding of the survey. A study keeps the centre, as a quartile in the tail of a member is approximate.
        odd = (80 + 100 * (columns["weight"] - 80)).round() if subject.has_formula else columns["weight"] * 1000
        write_table(root / f"{name}.csv", columns | ({"weight": odd} if name == "north" else {}))
    faults = _kills(subject, cell, rounds_before_kill) if cell.fate == "killed" else ()
    if cell.fate == "frozen":
        faults = _freezes(cell)
    settings = environment_of(faults, root) if faults else {}
    settings |= running_first(root, TWINS + (SHORT_SILENCE if cell.fate == "frozen" else ""))
    address, certificate = f"127.0.0.1:{free_port()}", str(make_certificate(root))
    listen = ("--listen", address, "--tls-cert", certificate) if cell.place == "member" else ()
    document = _job(subject, cell, {} if cell.place == "member" else rules)
    file = write_manifest(root, document | {"spec": document["spec"] | fields})
    with live_run(file, root / "run", *listen, settings=settings) as job, ExitStack() as stack:

        def start(index):
            options = _member_options(subject, root, index, rules)
            variables = settings | {"FEDJOB_CLIENT_INDEX": str(index), "PYTHONPATH": str(root)}
            member = HandStarted(root, f"https://{address}", *options, "--server-ca", certificate, **variables)
            stack.callback(member.kill)
            return member

        if listen:
            wait_until(lambda: "fedjob-client" in job.output or not job.is_alive, "the hint for members")
            members = [start(index) for index in range(2 * len(SITES))]
            wait_until(lambda: members[VICTIM].process.poll() or not job.is_alive, lambda: job.output, RUN_SECONDS)
            if job.is_alive:
                start(VICTIM)
        return Outcome(job.finish(), job.output, job.folder, len(list(root.glob("fuse-*"))))


def _kills(subject, cell, rounds):
    """Kill a client that has done its work but not sent it, and then the aggregator that has all answers."""
    trainings = (rounds + 1) * (2 if cell.place == "host" else 1)
    return (
        Fault(
            program=f"client-{VICTIM}",
            point="lane" if "vectorize" in subject.training else "train",
            when="after",
            nth=trainings,
        ),
        Fault(program="aggregator", point="commit", nth=rounds + 2),
    )


def _freezes(cell):
    """Stop the second site for good, when it has trained in round 2."""
    clients, trainings = ([VICTIM], 3) if cell.place == "host" else ([VICTIM, VICTIM + 1], 2)
    return tuple(
        Fault(program=f"client-{at}", point="train", when="after", nth=trainings, action="stop") for at in clients
    )


def _job(subject, cell, rules):
    def group(name):
        # A secure sum needs three parties besides a frozen host.
        is_host = cell.place == "host" and (cell.fate, name) != ("frozen", SITES[0])
        own = {"replicas": 2, "clientsPerPod": 2 if is_host else 1, "data": {"path": f"{name}.csv"}}
        place = {"external": {"minClients": 2}} if cell.place == "member" else own
        if name in subject.group_training:
            place["training"] = subject.group_training[name]
        return {"name": name, **place, **({"trainer": subject.trainer} if subject.trainer else {})}

    has_model = subject.model != "none"
    outcome = subject.outcome or ({"label": "ill", "positive": [1]} if has_model else {"ignore": ["ill"]})
    columns = [*{each["name"]: each for each in (*COLUMNS, *subject.columns)}.values()]
    columns = [each for each in columns if not subject.outcome or each["name"] != outcome["label"]]
    return manifest(
        "contract",
        rounds=200 if subject.traits.stops_itself else 3,
        model={"name": subject.model},
        strategy={"name": subject.strategy, "parameters": subject.parameters},
        data={
            "name": "patients" if cell.place == "member" else "table",
            "parameters": rules | ({} if subject.has_formula else outcome),
        },
        training=subject.training,
        clientGroups=[*map(group, SITES)],
        evaluation={"modes": ["Clients"] if has_model else []},
        **({"privacy": {"secureAggregation": {}, "columns": columns}} if cell.sums == "masked" else {}),
    )


def _member_options(subject, root, index, rules):
    site = SITES[index // 2]
    policy = {
        "data": {"patients": {"name": "table", "path": f"{site}.csv", **rules}},
        "trainers": [subject.trainer or f"builtin:{subject.model}"],
        "algorithms": [subject.strategy if subject.traits.has_site_code else "FedAvg"],
        "statistics": {},
        "trustResearchers": True,
        "report": {"localBaseline": "localBaseline" in subject.training},
    }
    if steps := subject.group_training.get(site, {}).get("localSteps"):
        policy["limits"] = {"stepsPerRound": 2 * steps}  # a local baseline may count as many again
    if subject.has_formula:
        policy["trainers"] = [f"builtin:{subject.parameters.get('model', subject.cohort)}"]
        policy["trainers"] += [f"builtin:{family}" for family in subject.families]
        policy |= {"strict": True, "statistics": {"allowEventTimes": True, **subject.statistics}}
    file = root / f"site-{index}.yaml"
    file.write_text(json.dumps(policy))
    return "--site", str(file), "--group", site, "--state-dir", str(give_rounding_secret(root / f"member-{index}"))
