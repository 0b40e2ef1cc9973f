"""Let a release store what its clients keep: the state on hosts, a sealed update, and ledgers."""

import yaml

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.kubectl import command
from tests.support.runs import Folder, manifest

COMMON = {"strategy": {"weighting": "Uniform"}, "evaluation": {"modes": []}}
NOISY = COMMON | {
    "rounds": 50,
    "model": {"name": "linear"},
    "data": {"name": "synthetic-linear", "parameters": {"features": 3, "numSamples": 60}},
    "training": {"epochs": 1, "batchSize": 20, "learningRate": 0.01},
    "clientGroups": [{"name": "sites", "replicas": 2}],
}
SPECS = {
    "sealed": COMMON
    | {
        "rounds": 3,
        "model": {"name": "own"},
        "privacy": {"secureAggregation": {}},
        "clientGroups": [{"name": "sites", "replicas": 3, "trainer": "fickle:Fickle"}],
    },
    "record-budget": NOISY | {"privacy": {"differential": {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 4}}},
    "client-budget": NOISY | {"privacy": {"differential": {"unit": "Client", "noiseMultiplier": 3, "maxEpsilon": 4}}},
}


def write_clients(programs, folder):
    """Write interrupted runs, with the status that each has at its undisturbed end."""
    add_program(folder, "drifting.py")
    add_program(folder, "fickle.py")
    starts = {"hosts": (programs / "python", "drifting.py")}
    for name, spec in SPECS.items():
        (folder / f"{name}.yaml").write_text(yaml.safe_dump(manifest(name, **spec)))
        starts[name] = (programs / "fedjob", "run", f"{name}.yaml", "--dir")
    for name, words in starts.items():
        command(*words, f"runs/{name}", cwd=folder)
        step, number = ("unmask", 2) if name == "sealed" else ("open_round", 4)
        interrupt(*words, name, cwd=folder, step=step, number=number)
    finish(folder, {name: Folder(folder / "runs" / name).document()["status"] for name in starts})
