"""Let a release write each kind of stored data."""

import json
from functools import partial

import psutil
import yaml

from tests.released.recording.folders import add_program, finish
from tests.released.serving import started, train_session
from tests.support.runs import Folder, assert_gone, fedjob, manifest
from tests.support.waiting import wait_until

COMMON = {
    "seed": 5,
    "data": {"name": "digits", "partition": {"scheme": "IID"}},
    "strategy": {"name": "FedAdam"},
    "objective": {"metric": "accuracy", "mode": "Max"},
}
OWN = COMMON | {
    "rounds": 6,
    "model": {"name": "centroids", "exclude": ["visits"]},
    "clientGroups": [{"name": "clients", "replicas": 2, "trainer": "centroids:Centroids"}],
}
SPECS = {
    "finished": COMMON | {"rounds": 3, "model": {"name": "softmax"}, "clientGroups": [{"name": "all", "replicas": 2}]},
    "interrupted": OWN,
    "standbys": OWN | {"aggregator": {"replicas": 3}},
    "server": {
        "rounds": 2,
        "model": {"name": "logistic"},
        "data": {"name": "patients"},
        "evaluation": {"modes": ["Clients"]},
        "clientGroups": [{"name": "sites", "external": {}}],
    },
}
POLICY = {
    "data": {"patients": {"path": "patients.csv", "label": "outcome"}},
    "trainers": ["builtin:logistic"],
    "limits": {"maxModelBytes": "64Mi", "epochsPerRound": 5},
    "report": {"metrics": ["loss", "accuracy"], "errors": "type"},
}
OWN_TRAINER = ["--trainer-path", ".", "--inputs", "digits.json"]
PREDICT = {
    "finished": [],
    "interrupted": OWN_TRAINER,
    "standbys": OWN_TRAINER,
    "server/session-1": ["--inputs", "patients.json"],
    "server/session-2": ["--inputs", "patients.json"],
}


def write_stored(programs, folder):
    """Write the data into a new folder, with the release's answers about them in ``expected.json``."""
    ask = partial(_ask, programs, folder)
    _write_inputs(folder)
    undisturbed = {"finished": ask("run", "finished.yaml", "--dir", "finished")["status"]["model"]["digest"]}
    for name in ("interrupted", "standbys"):
        undisturbed[name] = ask("run", f"{name}.yaml")["status"]["model"]["digest"]
        _interrupt(programs, folder, name)
    for number in (1, 2):
        assert train_session(folder, number, programs)["phase"] == "Complete"
    finish(folder, {"undisturbed": undisturbed, "runs": {name: _answers(ask, name) for name in PREDICT}})


def _ask(programs, folder, *words):
    done = fedjob(*words, "-o", "json", cwd=folder, program=str(programs / "fedjob"))
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])


def _answers(ask, name):
    options = PREDICT[name]
    digests = [record["digest"] for record in ask("rounds", name)]
    answers = {"digests": digests, "state": ask("describe", name)["state"], "predict": options}
    if options is not OWN_TRAINER:  # its model lacks the personal layers, so it does not predict
        answers["outputs"] = ask("predict", name, "--checkpoint=final", *options)["outputs"]
    return answers


def _write_inputs(folder):
    (folder / "site").mkdir(parents=True)
    for name, spec in SPECS.items():
        (folder / f"{name}.yaml").write_text(yaml.safe_dump(manifest(name, **spec)))
    add_program(folder, "centroids.py")
    (folder / "site/site.yaml").write_text(yaml.safe_dump(POLICY))
    rows = [f"{number % 7 - 3},{number % 5 - 2},{int(number % 7 + number % 5 > 5)}\n" for number in range(40)]
    (folder / "site/patients.csv").write_text("age,marker,outcome\n" + "".join(rows))
    (folder / "patients.json").write_text("[[3, 2], [-3, -2]]\n")
    (folder / "digits.json").write_text(json.dumps([[int(at % step == 0) for at in range(64)] for step in (2, 3, 5)]))


def _interrupt(programs, folder, name):
    """Kill a run in round 4, once every aggregator has round 3."""
    run = Folder(folder / name)

    def is_due():
        logs = (log.read_text().count("\n") for log in run.path.glob("aggregator*/rounds.jsonl"))
        return run.committed() == 3 and set(logs) == {4} and run.status().current_round.number == 4

    words = (programs / "fedjob", "run", f"{name}.yaml", "--dir", name)
    with started(*words, cwd=folder, HOLD_ROUND="4") as (process, output):
        wait_until(is_due, output)
        children = psutil.Process(process.pid).children(recursive=True)
        process.kill()
    assert_gone(children)
