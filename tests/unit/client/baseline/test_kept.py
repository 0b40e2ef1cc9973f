"""With secure sums, a client stores its comparison, and its job learns nothing of it."""

import json
import re
import shutil
from dataclasses import replace
from unittest import mock
from xml.etree import ElementTree as ET

import pytest

from fedjob_agent._commands.site_commands import compare
from fedjob_agent._dialog.comparison import Comparison
from fedjob_agent._dialog.comparison_page import as_html
from fedjob_agent._dialog.options import FolderOptions
from fedjob_client._baseline.kept import COMPARISONS, find
from fedjob_client._training.baseline_files import LoneModels
from fedjob_client.errors import DataError, GpuFailedError, SettingsError
from fedjob_protocol._records.local_baseline import Rocs
from tests.support.hosted import a_host_config
from tests.support.lone_clients import Clients
from tests.unit.client.baseline import trainers

SECURE = {"secureAggregation": {}}


class LosesGpuAlone(trainers.FailsAlone):
    def train(self, params, config):
        if self.is_alone:
            raise GpuFailedError("it has fallen off the bus")
        return super().train(params, config)


class ExitsAlone(trainers.FailsAlone):
    train = trainers.Momentum.train

    def evaluate(self, params, config):
        if self.is_alone:
            raise SystemExit(3)
        return super().evaluate(params, config)


def clients(folder, trainer=None, *, baseline=True, **options):
    config = a_host_config(trainer, hosts=1, privacy=SECURE, baseline={} if baseline else None)
    return Clients(config, folder, **options)


def kept(folder):
    return Comparison.of(find(folder, "job-1").read())


def told(outcome):
    return outcome.models, [view.model_copy(update={"seconds": 0}) for view in outcome.views.values()]


def test_the_figures_are_those_that_a_plain_job_sends_also_after_restarts_and_repeated_rounds(tmp_path):
    sent = Clients(a_host_config(None, hosts=1, baseline={}), tmp_path / "plain").run().baselines[0]
    outcome = clients(tmp_path / "kept").run()
    assert told(outcome) == told(clients(tmp_path / "none", baseline=False).run())
    found = kept(tmp_path / "kept")
    assert (found.metrics, found.confusion, found.rounds_alone) == (sent.metrics, sent.confusion, 3)
    assert [each.round for each in found.history] == [1, 2, 3]
    clients(tmp_path / "killed", restarts=True).run(attempts=2)
    assert kept(tmp_path / "killed") == found


@pytest.mark.parametrize(
    ("trainer", "problem"),
    [
        (trainers.FailsAlone, "diverged in round 2"),
        (LosesGpuAlone, "failed in round 1"),
        pytest.param(ExitsAlone, "could not be evaluated", marks=pytest.mark.slow),
    ],
)
def test_only_the_site_learns_of_a_failure(trainer, problem, tmp_path):
    assert told(clients(tmp_path / "own", trainer).run()) == told(clients(tmp_path, trainer, baseline=False).run())
    found = kept(tmp_path / "own")
    assert (found.verdict, problem in found.summary) == ("not compared", True)


def test_damaged_and_unwritable_files_do_not_reach_the_job(tmp_path):
    own = clients(tmp_path)
    model = own.run(2).model
    (tmp_path / "job-1/client-0/alone/model-2.safetensors").write_bytes(b"damaged")
    own.train(0, model)
    assert own.evaluate(0, replace(model, round=3)).metrics
    assert "could not be evaluated" in kept(tmp_path).problem
    shutil.rmtree(tmp_path / COMPARISONS)
    (tmp_path / COMPARISONS).touch()
    assert own.evaluate(0, replace(model, round=3)).metrics


def test_a_passing_error_of_the_disk_does_not_end_the_training_alone(tmp_path):
    own = clients(tmp_path)
    model = own.run(2).model
    with mock.patch.object(LoneModels, "store", side_effect=DataError("no space")):
        own.train(0, model)
    own.train(0, replace(model, round=3))
    own.evaluate(0, replace(model, round=4))
    assert (kept(tmp_path).problem, kept(tmp_path).rounds_alone) == (None, 3)


@pytest.mark.parametrize("loses_comparisons", [False, True])
def test_a_lost_state_is_not_taken_for_a_worse_model(loses_comparisons, tmp_path):
    own = clients(tmp_path, restarts=True)
    model = own.run(2).model
    shutil.rmtree(tmp_path if loses_comparisons else tmp_path / "job-1")
    own.train(0, model)
    own.evaluate(0, replace(model, round=3))
    found = kept(tmp_path)
    if loses_comparisons:
        assert "only 1 of 3 rounds" in found.warning
        assert "with only 1 of them alone" in found.summary
    else:
        assert (found.metrics, "lost its state" in found.problem) == ({}, True)


def test_a_member_reads_it_in_each_format(tmp_path, capsys):
    def shown(output):
        compare(own.config.job_name, output=output, where=FolderOptions(state_dir=tmp_path))
        return capsys.readouterr().out

    (own := clients(tmp_path)).run()
    found, text = json.loads(shown("json")), shown("text")
    low, high = found["metrics"]["accuracy"]["differenceInterval"]
    assert f"{found['verdict']} (accuracy) after round 3" in text
    assert all(words in text for words in (f"({low:.3g} to {high:.3g})", "Confusion matrix, alone", "Learning curves"))
    (svg,) = re.findall("<svg.*</svg>", shown("html"))
    assert [len(line.get("points").split()) for line in ET.fromstring(svg).iter("polyline")] == [3, 3]
    assert "<script" not in as_html(kept(tmp_path).model_copy(update={"job": "<script>", "classes": ("<script",) * 10}))
    for curve in ((), ((0.5, 0.5),)):  # as a training pod may send them
        roc = Rocs(federated=curve, alone=curve, min_cell=1)
        assert as_html(kept(tmp_path).model_copy(update={"roc": roc})).endswith("</html>")

    with pytest.raises(SettingsError, match=r"no comparison of a job 'other'; it has those of job-1"):
        find(tmp_path, "other")
    next(tmp_path.rglob("round-1.json")).write_text("{", encoding="utf-8")
    with pytest.raises(SystemExit, match=r"round-1\.json is damaged"):
        shown("text")
