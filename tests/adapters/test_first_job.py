"""The tutorial docs/start/first-pytorch-job.md, followed in an empty folder."""

import re
import subprocess

import pytest

from tests.support.repository import ROOT, blocks
from tests.support.runs import RUN_SECONDS, environment

TUTORIAL = ROOT / "docs/start/first-pytorch-job.md"


def follow(command, folder):
    """Run one block of commands, and return its output."""
    done = subprocess.run(
        ["bash", "-euc", command],
        cwd=folder,
        env=environment(),
        capture_output=True,
        text=True,
        timeout=RUN_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def without_measurements(text):
    """Return the lines without the decimals and addresses, which depend on the machine."""
    return re.sub(r"\d+\.\d+", "N", re.sub(r"http://\S+", "URL", text)).splitlines()


@pytest.mark.timeout(600)  # each command and each client imports PyTorch
def test_the_tutorial_trains_a_model_that_reads_its_drawing(tmp_path):
    trainer, script = blocks(TUTORIAL, "python")
    (manifest,) = blocks(TUTORIAL, "yaml")
    for name, text in {"client.py": trainer, "predict.py": script, "job.yaml": manifest}.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    partitioned, tried, ran, _, predicted = (follow(command, tmp_path) for command in blocks(TUTORIAL, "sh"))

    shown_partition, shown_trial, shown_run, shown_prediction = blocks(TUTORIAL, "text")
    assert (partitioned, predicted) == (shown_partition, shown_prediction)
    assert without_measurements(tried) == without_measurements(shown_trial)
    assert set(without_measurements(shown_run)) - set(without_measurements(ran)) == {"…"}
    (accuracy,) = re.findall(r"^round 10/10  accuracy (\S+)", ran, re.MULTILINE)
    assert float(accuracy) > 0.9
