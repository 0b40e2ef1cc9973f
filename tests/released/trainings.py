"""Go on with a recorded training, with the programs of any release."""

import json

from safetensors.numpy import load_file

from fedjob_protocol._numerics.tensors import sha256_of
from tests.support.runs import Folder, fedjob


def go_on(python, folder, name, overrides, **variables):
    """Resume a run, and return its digests, its end, and the small tensors of the model that it delivers."""

    def call(*words):
        done = fedjob("-m", "fedjob", *words, cwd=folder, program=str(python), timeout=900, **variables)
        assert done.returncode == 0, done.stdout + done.stderr

    call("resume", name, *(f"--set={override}" for override in overrides))
    file = folder / f"{name}.safetensors"
    call("model", "pull", name, "--file", file)
    log = [json.loads(line) for line in (folder / name / "aggregator/rounds.jsonl").read_text().splitlines()]
    digests = [record["digest"] for record in log if "digest" in record]
    return {
        "overrides": overrides,
        "digests": digests,
        "reason": Folder(folder / name).document()["status"]["reason"],
        "deliveredRound": digests.index(sha256_of(file)),
        "model": {tensor: values.tolist() for tensor, values in load_file(file).items() if values.size < 2000},
    }
