"""Let a release store the optimizers of PyTorch trainers, as declared and as inferred state."""

import os

import yaml
from safetensors.numpy import load_file

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.kubectl import command
from tests.support.runs import manifest

SPEC = {
    "rounds": 5,
    "model": {"name": "own"},
    "data": {"name": "synthetic-linear", "parameters": {"features": 3, "numSamples": 60}},
    "training": {"epochs": 1, "batchSize": 20},
    "evaluation": {"modes": []},
    "clientGroups": [
        {"name": "inferred", "replicas": 1, "trainer": "kept_adam:Inferred"},
        {"name": "declared", "replicas": 1, "trainer": "kept_adam:Declared"},
    ],
}


def write_optimizers(python, release, folder):
    """Write an interrupted run, with the model at its undisturbed end. The interpreter needs PyTorch."""
    add_program(folder, "kept_adam.py")
    (folder / "job.yaml").write_text(yaml.safe_dump(manifest("adam", **SPEC)))
    fedjob = (python, "-m", "fedjob")
    variables = os.environ | {"PYTHONPATH": release.python_path()}
    command(*fedjob, "run", "job.yaml", cwd=folder, env=variables, seconds=600)
    command(*fedjob, "model", "pull", "runs/adam", "--file=runs/model", cwd=folder, env=variables)
    model = load_file(folder / "runs/model")
    run = (*fedjob, "run", "job.yaml", "--dir=interrupted")
    interrupt(*run, cwd=folder, step="open_round", number=3, python_path=release.python_path())
    finish(folder, {name: values.tolist() for name, values in model.items()})
