"""Submitted code in the stock image, under the restricted profile."""

import pytest

import fedjob
from tests.e2e.jobs import JOB_SECONDS, job_selector
from tests.support.own_code import a_project, write_files
from tests.support.waiting import wait_until


def test_an_edited_trainer_runs_without_an_image(kubectl, tmp_path):
    job = fedjob.Job.from_yaml(a_project(tmp_path, evaluation={"modes": ["Evaluator"]}, training={}))
    run = job.submit(namespace=kubectl.namespace).wait(JOB_SECONDS)
    assert run.digest == job.run(tmp_path / "runs" / "here").digest
    assert run.metrics["position"] == 4

    write_files(tmp_path, {"walk/steps.py": "STEP = 10"})
    with pytest.warns(fedjob.FedjobWarning, match="its models stay in"):
        run = job.submit(namespace=kubectl.namespace, replace=True)
    assert run.wait(JOB_SECONDS).metrics["position"] == 40

    run.delete()
    wait_until(lambda: not kubectl.names("configmaps", job_selector("walk")), "the deletion of the code")


def test_a_library_that_the_charts_image_lacks_is_refused_at_once(kubectl, tmp_path):
    job = fedjob.Job.from_yaml(a_project(tmp_path))
    write_files(tmp_path, {"walk/steps.py": "import sklearn"})
    with pytest.raises(fedjob.UsageError, match="pip install --no-cache-dir scikit-learn"):
        job.submit(namespace=kubectl.namespace)
