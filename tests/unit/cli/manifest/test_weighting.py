"""A training with secure aggregation states its weighting, on every path."""

import pytest

import fedjob
from fedjob._cluster.submission import SubmitOptions, create_job
from fedjob._manifest.weighting import with_weighting
from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._validation.rules import local_problems, unsupported_on_cluster
from tests.integration.steering import invoke
from tests.support.runs import write_manifest
from tests.support.weighting import NEEDS_STATEMENT, masked

REFUSAL = "spec.strategy.weighting: missing; under secure aggregation"


@pytest.mark.parametrize(("changes", "is_refused"), NEEDS_STATEMENT.values(), ids=NEEDS_STATEMENT)
def test_only_a_weighted_mean_needs_the_statement(changes, is_refused):
    job = FederatedJob.from_document(masked(**changes))
    for problems in (local_problems(job), unsupported_on_cluster(job.spec)):
        assert any(REFUSAL in str(problem) for problem in problems) == is_refused


@pytest.mark.parametrize("command", ["run", "validate", "check"])
def test_commands_refuse_it(tmp_path, command):
    done = invoke(command, write_manifest(tmp_path, masked()), cwd=tmp_path)
    assert done.exit_code != 0
    assert REFUSAL in done.output


def test_python_refuses_masks_that_are_added_later(tmp_path):
    job = fedjob.Job.from_dict(masked(privacy=None), folder=tmp_path).replace(privacy={"secure_aggregation": {}})
    with pytest.raises(fedjob.ManifestError, match=REFUSAL):
        job.run(dir=tmp_path / "run")


def test_a_server_refuses_it(tmp_path):
    file = write_manifest(tmp_path, masked(clientGroups=[{"name": "sites", "external": {"minClients": 3}}]))
    assert REFUSAL in invoke("server", file, "--port", "0", cwd=tmp_path).output


@pytest.mark.parametrize("image", [None, "mine:1"])
def test_submit_refuses_it_before_it_asks_the_cluster(image):
    with pytest.raises(fedjob.ManifestError, match=REFUSAL):
        create_job(None, FederatedJob.from_document(masked()), code=None, options=SubmitOptions(image=image))


def test_a_job_that_an_earlier_release_accepted_keeps_its_weighting():
    record = spec_record(FederatedJob.from_document(masked()).spec)
    status = {"phase": "Running", "layout": [{"group": "clients", "first": 0, "count": 3}], "acceptedSpec": record}
    job = FederatedJob.from_document(masked() | {"status": status})
    assert (unsupported_on_cluster(job.spec), job.spec.strategy.weighting) == ([], "Examples")


@pytest.mark.parametrize(
    ("changes", "stated"),
    [
        ({}, "Uniform"),
        ({"strategy": {"weighting": "Examples"}}, "Examples"),
        ({"strategy": {"name": "Newton"}}, None),
        ({"privacy": None}, None),
    ],
)
def test_a_draft_states_equal_weights_where_a_statement_is_missing(changes, stated):
    assert with_weighting(masked(**changes))["spec"].get("strategy", {}).get("weighting") == stated
