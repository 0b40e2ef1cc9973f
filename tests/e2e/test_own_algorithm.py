"""A submitted algorithm in the stock images."""

import fedjob
from tests.e2e.jobs import JOB_SECONDS
from tests.support.own_algorithm import an_algorithm_project


def test_aggregator_and_clients_run_a_submitted_algorithm(kubectl, tmp_path):
    job = fedjob.Job.from_yaml(an_algorithm_project(tmp_path, evaluation={"modes": ["Evaluator"]}))
    run = job.submit(namespace=kubectl.namespace).wait(JOB_SECONDS)
    assert run.files == ["tally.py", "tally_units.py"]
    assert run.digest == job.run(tmp_path / "runs" / "here").digest
