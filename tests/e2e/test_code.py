"""Submitted code in the stock image, under the restricted profile."""

import pytest

import fedjob
from tests.e2e.jobs import JOB_SECONDS
from tests.support.own_algorithm import an_algorithm_project
from tests.support.own_code import a_project, write_files


def test_aggregator_clients_and_evaluator_run_submitted_code(kubectl, tmp_path):
    job = fedjob.Job.from_yaml(an_algorithm_project(tmp_path, evaluation={"modes": ["Evaluator"]}))
    run = job.submit(namespace=kubectl.namespace).wait(JOB_SECONDS)
    assert run.files == ["tally.py", "tally_units.py"]
    assert run.digest == job.run(tmp_path / "runs" / "here").digest


def test_a_library_that_the_charts_image_lacks_is_refused_at_once(kubectl, tmp_path):
    job = fedjob.Job.from_yaml(a_project(tmp_path))
    write_files(tmp_path, {"walk/steps.py": "import sklearn"})
    with pytest.raises(fedjob.UsageError, match="pip install --no-cache-dir scikit-learn"):
        job.submit(namespace=kubectl.namespace)
