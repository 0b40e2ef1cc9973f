"""A client keeps a sharded model on its disk: the job has the same digests, and the client's process stays small."""

import json
import re
import sys

import numpy as np
import pytest
from ml_dtypes import bfloat16

from tests.support.runs import Folder, fedjob
from tests.support.script_clients import script_job
from tests.support.sharded import AS_SHARDED

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Only Linux shares a file with the script")
SCRIPT = f"""{AS_SHARDED}
import re
import numpy as np
from fedjob_client import script

def note(moment):
    client = f"/proc/{{script._context.launch().client_pid}}"
    peak = re.search(r"VmHWM:\\s*(\\d+)", open(f"{{client}}/status").read())[1]
    disk = os.fstat(script._context.launch().shared_disk).st_blocks * 512
    print(f"{{moment}}: peak {{int(peak) * 1024}}, disk {{disk}}", flush=True)

note("start")
rows = int(os.environ["ROWS"])
random = np.random.default_rng(0)
model = {{"large": random.random((rows, 1000), np.float32), "other": random.random((rows // 4, 999), np.float32)}}
model |= {{"bias": np.zeros(5, np.float32), "long": random.random(300_000, np.float32)}}
index = script.context().index

def evaluate():
    note("evaluation")
    return {{"size": model["other"].sum(), "num_examples": 1}}

for epoch in script.rounds(model, evaluate=evaluate):
    for name, array in model.items():
        array -= np.float32(1e-9 if name == "long" else 0.01 * (index + 1)) * array[::-1] - 1e-9
    epoch.report(num_examples=0 if (index, epoch) == (1, 1) and "IDLES" in os.environ else 1 + index)
"""
MASKED = {"privacy": {"secureAggregation": {}}}
JOBS = {
    "plain": {},
    "Float16": {"training": {"updateType": "Float16"}},
    "Int8": {"training": {"updateType": "Int8"}},
    "masked and clipped": MASKED | {"strategy": {"parameters": {"clipNorm": 1}}},
    "masked Int4": MASKED | {"training": {"updateType": "Int4"}},
    "initFrom": {"model": {"name": "own", "initFrom": {"file": "saved.safetensors"}}},
}


def save_in_bfloat16(file, rows):
    shapes = {"large": (rows, 1000), "other": (rows // 4, 999), "bias": (5,), "long": (300_000,)}
    header = {}
    end = 0
    for name, shape in shapes.items():
        begin, end = end, end + 2 * int(np.prod(shape))
        header[name] = {"dtype": "BF16", "shape": shape, "data_offsets": [begin, end]}
    text = json.dumps(header).encode()
    values = np.random.default_rng(1).random(end // 2, np.float32).astype(bfloat16)
    file.write_bytes(len(text).to_bytes(8, "little") + text + values.tobytes())


def run(folder, spec, *, rows, rounds=3, **variables):
    folder.mkdir()
    if "model" in spec:
        save_in_bfloat16(folder / "saved.safetensors", rows)
    group = {"replicas": 3 if "privacy" in spec else 2}
    file = script_job(folder, SCRIPT, group, rounds=rounds, evaluation={"modes": ["Clients"]}, **spec)
    done = fedjob("run", file, "--dir", "run", cwd=folder, ROWS=str(rows), **variables)
    return done, Folder(folder / "run")


def figures(folder, name, client=0):
    return [int(text) for text in re.findall(rf"{name} (\d+)", folder.log(f"client-{client}"))]


@pytest.mark.slow
@pytest.mark.parametrize("name", JOBS)
def test_the_disk_changes_no_digest(tmp_path, name):
    idles = {"IDLES": "1"} if name == "plain" else {}
    results = {}
    for sharded in ("no", "yes"):
        done, folder = run(tmp_path / sharded, JOBS[name], rows=2500, SHARDED=sharded, **idles)
        assert done.returncode == 0, done.stdout + done.stderr
        notices = [[each.notices for each in record.contributors] for record in folder.rounds()]
        results[sharded] = (folder.digests(), notices)
        assert bool(figures(folder, "disk")[-1]) == (sharded == "yes")
    assert results["yes"] == results["no"]
    assert len(set(folder.digests())) == 4


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Int8", "initFrom", "masked and clipped"])
def test_a_client_holds_less_than_a_quarter_of_the_model_and_its_file_stops_growing(tmp_path, name):
    rows = 48_000
    model_bytes = 5000 * rows
    done, folder = run(tmp_path / "job", JOBS[name], rows=rows, rounds=3)
    assert done.returncode == 0, done.stdout + done.stderr
    for client in (0, 1):
        at_start, *_, at_end = figures(folder, "peak", client)
        assert at_end - at_start < model_bytes / 4
        *_, before_last, last = figures(folder, "disk", client)
        assert before_last == last < 4 * model_bytes


@pytest.mark.slow
def test_a_strategy_that_computes_with_whole_models_is_refused_before_round_1(tmp_path):
    done, folder = run(tmp_path / "job", {"strategy": {"name": "Scaffold"}}, rows=8)
    assert done.returncode
    assert "strategy Scaffold computes with whole models" in " ".join((done.stdout + done.stderr).split())
    assert folder.committed() < 1
