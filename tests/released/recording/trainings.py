"""Let a release store trainings that can go on: rounded, edited, continued, stopped and failed ones, and ranks."""

import shutil
from functools import partial

import yaml

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.released.releases import PLACEHOLDER, replace_folder
from tests.released.trainings import go_on
from tests.support.cohorts import write_table
from tests.support.runs import fedjob, manifest

OWN = {"seed": 5, "model": {"name": "own"}, "evaluation": {"modes": []}}
DESCENT = OWN | {"rounds": 5, "clientGroups": [{"name": "clients", "replicas": 2, "trainer": "descent.py"}]}
MOMENTUM = {"strategy": {"name": "FedAvgM", "parameters": {"nesterov": True, "serverLearningRate": 0.7}}}
MASKED = {
    "privacy": {"secureAggregation": {}},
    "clientGroups": [{"name": "clients", "replicas": 3, "trainer": "descent.py"}],
}
EVALUATED = {"evaluation": {"modes": ["Clients"], "initialModel": True}}
STOPPING = EVALUATED | {"rounds": 12, "objective": {"metric": "loss", "mode": "Min"}, "stop": {"patienceRounds": 3}}
EDITS = ("spec.rounds=6", "spec.clientGroups[0].args=[--rate=0.25]", "spec.clientGroups[0].replicas=3")
FILES = {
    "seed": 5,
    "rounds": 2,
    "model": {"name": "linear"},
    "training": {"epochs": 2, "learningRate": 0.02},
    "evaluation": {"modes": []},
    "data": {"name": "csv", "parameters": {"label": "effect", "scale": 4}},
    "clientGroups": [
        {"name": "north", "replicas": 1, "data": {"path": "north.csv"}},
        {"name": "south", "replicas": 1, "data": {"path": "south.csv", "parameters": {"label": "effect"}}},
    ],
}


class Runs:
    """The runs of one part. Each is named after what it shows, and has the overrides with which it goes on."""

    def __init__(self, python, folder, python_path=""):
        self.python = python
        self.folder = folder
        self.python_path = python_path
        self.overrides = {}

    def new(self, name, spec, *later):
        """Return the arguments that start a run."""
        (self.folder / f"{name}.yaml").write_text(yaml.safe_dump(manifest(name, **spec)))
        self.overrides[name] = [*later]
        return ("run", f"{name}.yaml", f"--dir={name}")

    def until_end(self, words, code=0, **variables):
        call = partial(fedjob, cwd=self.folder, program=str(self.python), timeout=900, PYTHONPATH=self.python_path)
        done = call("-m", "fedjob", *words, **variables)
        assert done.returncode == code, done.stdout + done.stderr

    def until_round(self, words, number, step="open_round"):
        program = (self.python, "-m", "fedjob")
        interrupt(*program, *words, cwd=self.folder, step=step, number=number, python_path=self.python_path)

    def finish(self):
        """Store what the release itself reaches when it goes on in a copy of the recording."""
        finish(self.folder, {})
        copy = shutil.copytree(self.folder, self.folder.with_name("copy"))
        replace_folder(copy, PLACEHOLDER, str(copy))
        going_on = partial(go_on, self.python, copy, PYTHONPATH=self.python_path)
        finish(self.folder, {name: going_on(name, overrides) for name, overrides in self.overrides.items()})


def write_rounded(programs, folder):
    """Write runs whose aggregator holds back the rest of its rounded steps, beside its momentum."""
    add_program(folder, "descent.py")
    runs = Runs(programs / "python", folder)
    two, four, eight = (DESCENT | MOMENTUM | {"training": {"updateType": f"Int{bits}"}} for bits in (2, 4, 8))
    runs.until_round(runs.new("int4", four), 4)
    runs.until_end(runs.new("int8-complete", eight | {"rounds": 3}, "spec.rounds=5"))
    runs.until_end(runs.new("int2-adam", two | {"rounds": 3, "strategy": {"name": "FedAdam"}}, "spec.rounds=5"))
    runs.until_round(runs.new("int4-masked", four | MASKED), 4)
    runs.until_round(runs.new("int8-sealed", eight | MASKED), 3, step="unmask")
    runs.finish()


def write_steered(programs, folder):
    """Write runs that were edited, continued, stopped or have failed, and one whose group has its own parameters."""
    add_program(folder, "descent.py")
    runs = Runs(programs / "python", folder)
    short = DESCENT | MOMENTUM | {"rounds": 2}
    runs.until_end(runs.new("edited", short | EVALUATED | {"aggregator": {"storage": {"keepEveryRounds": 2}}}))
    runs.until_round(("resume", "edited", *(f"--set={edit}" for edit in EDITS)), 5)
    runs.until_end(runs.new("continued", short, "spec.rounds=5"))
    runs.until_end(("resume", "continued", "--set=spec.rounds=3"))
    runs.until_round(runs.new("patient", DESCENT | STOPPING), 5)
    runs.until_end(runs.new("stopped", DESCENT | STOPPING, "spec.stop.patienceRounds=5"))
    failing = DESCENT | {"roundPolicy": {"maxAttempts": 1, "onQuorumLoss": "Fail"}}
    runs.until_end(runs.new("failed", failing), code=1, FAIL_IN_ROUND="3")
    for name, first in {"north": 0, "south": 40}.items():
        doses = [number * 7 % 23 / 8 for number in range(first, first + 40)]
        write_table(folder / f"{name}.csv", {"dose": doses, "effect": [2 * dose + 0.01 for dose in doses]})
    runs.until_end(runs.new("group-parameters", FILES, "spec.rounds=4"))
    runs.finish()


def write_ranks(python, release, folder):
    """Write runs of a script with two ranks: a small one under DDP, and a sharded one. Python needs PyTorch."""
    add_program(folder, "ranks_script.py")
    runs = Runs(python, folder, release.python_path())
    runs.until_end(runs.new("ddp", _of_ranks(2, torchrunProcesses=2), "spec.rounds=4"))
    runs.until_round(runs.new("sharded", _of_ranks(4, nodes=2, args=["--shard"])), 3)
    runs.finish()


def write_rank_files(python, release, folder):
    """Write an interrupted run under DDP whose state is so large that the ranks store it in files."""
    add_program(folder, "ranks_script.py")
    runs = Runs(python, folder, release.python_path())
    runs.until_round(runs.new("ddp-wide", _of_ranks(4, torchrunProcesses=2, args=["--wide"])), 3)
    assert [*folder.glob("ddp-wide/clients/*/*/tensors/*.pt")]
    runs.finish()


def _of_ranks(rounds, **group):
    return OWN | {
        "rounds": rounds,
        "clientGroups": [{"name": "lab", "replicas": 1, "trainer": "ranks_script.py"} | group],
    }
