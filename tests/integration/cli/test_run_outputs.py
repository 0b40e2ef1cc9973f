"""Example 42, after the training: predictions from files and images, model export, curves for TensorBoard."""

import hashlib
import json
import resource
import struct
import subprocess
import sys
from importlib.util import find_spec
from itertools import pairwise

import numpy as np
import pytest
from PIL import Image
from sklearn.datasets import load_digits
from tensorboardX.proto.event_pb2 import Event

from fedjob_protocol._numerics.tensors import decode
from tests.integration.steering import invoke, running_first
from tests.support.repository import ROOT
from tests.support.runs import FEDJOB, Folder, environment, fedjob

EXAMPLE = ROOT / "examples/42-serve-and-predict.yaml"
ROUNDS = 6


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    folder = tmp_path_factory.mktemp("served")
    done = fedjob("run", EXAMPLE, "--dir", folder / "run", "--tensorboard", folder / "curves",
                  "--set", f"spec.rounds={ROUNDS}", cwd=folder)  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    assert "note: spec.serve: is ignored by `fedjob run`" in done.stdout
    return folder


def predicted(folder, *arguments):
    done = invoke("predict", folder / "run", *arguments, "-o", "json", cwd=folder)
    assert done.exit_code == 0, done.stderr
    return json.loads(done.stdout)


@pytest.fixture(scope="module")
def digits():
    found = load_digits()
    return found.data[:40].astype(np.float32) / 16, found.target[:40]


@pytest.mark.slow
def test_rows_from_npz_and_csv_give_the_same_predictions(run, digits):
    rows, labels = digits
    np.savez(run / "rows.npz", x=rows)
    np.savetxt(run / "rows.csv", rows, delimiter=",", fmt="%.9g")
    answers = [predicted(run, "--inputs", run / name)["outputs"] for name in ("rows.npz", "rows.csv")]
    assert answers[0] == answers[1]
    assert np.mean(np.array(answers[0]) == labels) > 0.7


def test_an_image_is_resized_to_the_model_input(run, digits):
    rows, labels = digits
    for number in range(10):
        pixels = np.uint8(255 - rows[number].reshape(8, 8) * 255)  # dark on light, as on paper
        Image.fromarray(pixels).resize((80, 80), Image.Resampling.BICUBIC).save(run / f"{number}.png")
    images = [part for number in range(10) for part in ("--image", run / f"{number}.png")]
    answer = predicted(run, *images, "--invert")
    assert np.mean(np.array(answer["outputs"]) == labels[:10]) >= 0.7


@pytest.mark.slow
def test_the_best_or_any_retained_model_can_be_queried(run, digits):
    status = Folder(run / "run").status()
    (run / "one.json").write_text(json.dumps(digits[0][:1].tolist()))
    assert predicted(run, "--inputs", run / "one.json", "--checkpoint", "best")["round"] == status.best.round
    assert predicted(run, "--inputs", run / "one.json", "--checkpoint", str(ROUNDS - 1))["round"] == ROUNDS - 1
    gone = invoke("predict", run / "run", "--checkpoint", "1", cwd=run)
    assert gone.exit_code == 1
    assert "keeps the best and the newest model, not that of round 1" in gone.stderr


@pytest.mark.parametrize("arguments", [["--image", "a.png", "--inputs", "b"], ["--image", "absent.png"]])
def test_an_invalid_query_gives_a_one_line_error(run, arguments):
    done = invoke("predict", run / "run", *arguments, cwd=run)
    assert done.exit_code == 2
    assert len(done.stderr.splitlines()) == 1


def test_the_model_and_its_card(run):
    done = invoke("model", "pull", run / "run", "--checkpoint", "best", "--file", run / "model.safetensors", cwd=run)
    assert done.exit_code == 0, done.stderr
    status, data = Folder(run / "run").status(), (run / "model.safetensors").read_bytes()
    card = json.loads((run / "model.safetensors.json").read_text())
    assert card["digest"] == "sha256:" + hashlib.sha256(data).hexdigest() == status.best.digest
    assert (card["job"], card["seed"], card["round"], card["isBest"]) == ("served", 1, status.best.round, True)
    assert card["rounds"] == {"committed": ROUNDS, "total": ROUNDS}
    assert card["metrics"]["accuracy"] == status.best.value
    assert card["tensors"] == {
        name: {"dtype": str(a.dtype), "shape": list(a.shape)} for name, a in decode(data)[0].items()
    }
    chain = card["chain"]
    assert [link["round"] for link in chain] == list(range(status.best.round + 1))
    assert all(link["parent"] == before["digest"] for before, link in pairwise(chain))
    assert chain[-1]["digest"] == card["digest"]


def test_an_npz_export_has_the_same_model_and_no_file_is_silently_overwritten(run):
    arguments = ["model", "pull", run / "run", "--format", "npz"]
    assert invoke(*arguments, cwd=run).exit_code == 0
    with np.load(run / f"served-round-{ROUNDS}.npz", allow_pickle=False) as arrays:
        expected = decode((run / f"run/aggregator/checkpoints/round-{ROUNDS:06}.safetensors").read_bytes())[0]
        assert set(arrays) == set(expected)
        assert all(np.array_equal(arrays[name], array) for name, array in expected.items())
    again = invoke(*arguments, cwd=run)
    assert again.exit_code == 2
    assert "exists; use --force" in again.stderr
    assert invoke(*arguments, "--force", cwd=run).exit_code == 0


def test_the_ending_of_the_file_chooses_the_format_unless_one_is_named(run, tmp_path):
    checkpoint = (run / f"run/aggregator/checkpoints/round-{ROUNDS:06}.safetensors").read_bytes()
    pull = ["model", "pull", run / "run", "--checkpoint", "final", "--file"]

    assert ", npz)" in invoke(*pull, tmp_path / "a.npz", cwd=run).stdout
    with np.load(tmp_path / "a.npz", allow_pickle=False) as arrays:
        assert set(arrays) == set(decode(checkpoint)[0])
    for name, *options in [("b.bin",), ("c.npz", "--format", "safetensors")]:
        assert invoke(*pull, tmp_path / name, *options, cwd=run).exit_code == 0
        assert (tmp_path / name).read_bytes() == checkpoint


@pytest.mark.skipif(find_spec("torch") is not None, reason="PyTorch is installed: tests/adapters has the other case")
def test_a_model_for_pytorch_needs_pytorch(run):
    done = invoke("model", "pull", run / "run", "--format", "pt", "--file", run / "m.pt", cwd=run)
    assert done.exit_code == 2
    assert "--format pt needs PyTorch, which is not installed here" in done.stderr
    assert not (run / "m.pt").exists()


def events(folder):
    """Scalars of the event files in a folder: TFRecords of protobuf messages."""
    found = {}
    for file in sorted(folder.rglob("events.out.tfevents.*")):
        data, at = file.read_bytes(), 0
        while at < len(data):
            (length,) = struct.unpack_from("<Q", data, at)
            event = Event.FromString(data[at + 12 : at + 12 + length])
            for value in event.summary.value:
                found.setdefault(value.tag, {})[event.step] = value.simple_value
            at += 12 + length + 4
        assert at == len(data), "no record is truncated"
    return found


def test_the_curves_are_those_of_the_round_log_while_it_runs_and_afterwards(run):
    done = fedjob("rounds", run / "run", "--tensorboard", run / "later", cwd=run)
    assert done.returncode == 0, done.stderr
    curves = events(run / "curves")
    assert curves == events(run / "later")
    records = Folder(run / "run").rounds()[1:]
    for name in ("accuracy", "clients/accuracy"):
        expected = {record.round: pytest.approx(record.metrics[name], rel=1e-6) for record in records}
        assert curves[f"metrics/{name}"] == expected
    assert curves["round/updates"] == dict.fromkeys(range(1, ROUNDS + 1), 3.0)
    assert {f"clients/clients-{index}/loss" for index in range(3)} <= curves.keys()
    at_first_client = {record.round: record.client_evaluations[0].metrics["loss"] for record in records}
    assert curves["evaluation/clients-0/loss"] == pytest.approx(at_first_client, rel=1e-6)
    assert {"spread/accuracy/lowest", "spread/accuracy/highest"} <= curves.keys()


def limited_to(size):
    """Limit the size of the files that a program writes, to simulate a full disk."""
    return lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (size, size))


@pytest.mark.slow
@pytest.mark.parametrize("size", [35, 1000], ids=["at once", "later"])  # the semaphore of its queue takes 32 bytes
def test_unwritable_curves_give_a_one_line_error(run, tmp_path, size):
    done = subprocess.run(
        [FEDJOB, "rounds", str(run / "run"), "--tensorboard", "curves"],
        cwd=tmp_path,
        env=environment(),
        preexec_fn=limited_to(size),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 1
    (line,) = done.stderr.splitlines()
    assert line.startswith(f"fedjob: {tmp_path / 'curves' / 'run'}/events.out.tfevents.")
    assert line.endswith("cannot be written: File too large; free space or use another folder")


FULL_DISK = """
import pathlib
from fedjob.__main__ import main

real = pathlib.Path.open
pathlib.Path.open = lambda path, *a, **k: real(pathlib.Path("/dev/full") if "tfevents" in path.name else path, *a, **k)
main()
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/full")
def test_a_job_continues_when_the_disk_of_its_curves_is_full(tmp_path):
    done = subprocess.run(
        [sys.executable, "-c", FULL_DISK, "run", str(EXAMPLE), "--dir", "run", "--tensorboard", "curves",
         "--set", f"spec.rounds={ROUNDS}"],
        cwd=tmp_path,
        env=environment(),
        capture_output=True,
        text=True,
        timeout=90,
        check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    assert Folder(tmp_path / "run").committed() == ROUNDS
    (line,) = done.stderr.splitlines()
    assert "cannot be written: No space left on device; " in line
    assert line.endswith("; the job continues without it; `fedjob rounds` can record the rounds afterwards")


WITHOUT_TENSORBOARD = """
import importlib.util as importing

find_spec = importing.find_spec
importing.find_spec = lambda name, *others: None if name == "tensorboardX" else find_spec(name, *others)
"""


@pytest.mark.slow
@pytest.mark.cold
def test_without_the_package_nothing_starts(tmp_path):
    settings = running_first(tmp_path, WITHOUT_TENSORBOARD)
    done = fedjob("run", EXAMPLE, "--tensorboard", "curves", cwd=tmp_path, **settings)
    assert done.returncode == 2
    assert done.stderr == (
        "fedjob: --tensorboard needs tensorboardX, from the extra [tensorboard]: pip install tensorboardX\n"
    )
    assert not (tmp_path / "runs").exists()
