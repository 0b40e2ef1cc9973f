"""Let a release store what training scripts keep between rounds."""

import json
import os

import yaml
from safetensors.numpy import load_file

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.kubectl import command
from tests.support.runs import Folder, manifest

SPEC = {"rounds": 6, "seed": 5, "model": {"name": "own"}, "evaluation": {"modes": []}}
TARGETS = [[1, 2, 3], [2, 0, -1]]


def write_script(name, python, release, folder):
    """Write a run that is interrupted before round 4, with the digest and the model at its undisturbed end."""
    add_program(folder, name)
    (folder / "targets.json").write_text(json.dumps(TARGETS))
    group = {"name": "clients", "replicas": len(TARGETS), "trainer": name}
    job = manifest("script", **SPEC, inputs=["targets.json"], clientGroups=[group])
    (folder / "job.yaml").write_text(yaml.safe_dump(job))
    fedjob = (python, "-m", "fedjob")
    variables = os.environ | {"PYTHONPATH": release.python_path()}
    command(*fedjob, "run", "job.yaml", cwd=folder, env=variables, seconds=600)
    command(*fedjob, "model", "pull", "runs/script", "--file=runs/model", cwd=folder, env=variables)
    model = {name: values.tolist() for name, values in load_file(folder / "runs/model").items()}
    for output in folder.glob("*.txt"):
        output.unlink()
    run = (*fedjob, "run", "job.yaml", "--dir=interrupted")
    interrupt(*run, cwd=folder, step="open_round", number=4, python_path=release.python_path())
    finish(folder, {"digest": Folder(folder / "runs/script").digests()[-1], "model": model})
