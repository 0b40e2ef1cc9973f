"""A project's member is given the cohort, and only while that fits the policy and the approved revision."""

import pytest

from fedjob_client._policy.cohort_state import COHORT_FILE
from fedjob_client._policy.job_data import site_data
from fedjob_client._policy.job_policy import JobPolicy
from fedjob_client._policy.mandate import Mandate, ProjectMandate
from fedjob_client.errors import RefusedError
from tests.unit.client.policy.strict_member import study
from tests.unit.workloads.tables.cohort.clinic import Clinic, project


def data_of(clinic):
    approved = ProjectMandate(document=project(), researcher="ada", folder=clinic.projects / "risk", cohort=1)
    policy = JobPolicy.model_construct(**dict(clinic.policy), mandate=Mandate.model_construct(project=approved))
    return site_data(policy, study("ill ~ age"))


def test_no_file_or_query_of_the_policy_is_read(tmp_path):
    clinic = Clinic(tmp_path)
    clinic.freeze()
    clinic.offer(path="new.db", query="SELECT 1", testPath="rows.csv", heldOut=0.3, recode={"age": {"from": "years"}})
    data = data_of(clinic)
    assert (data.path, data.query) == (str(clinic.projects / "risk" / COHORT_FILE), None)
    assert data.parameters.keys().isdisjoint({"testPath", "heldOut", "query"})


def test_a_new_rule_for_a_frozen_column_stops_analyses(tmp_path):
    clinic = Clinic(tmp_path)
    clinic.freeze()
    clinic.offer(recode={"age": {"missing": [89]}})
    with pytest.raises(RefusedError, match="other rules for the columns"):
        data_of(clinic)
    clinic.freeze()
    assert data_of(clinic)


def test_the_sample_of_another_revision_is_refused(tmp_path):
    clinic = Clinic(tmp_path)
    clinic.freeze(subset="age > 40")
    with pytest.raises(RefusedError, match="another revision"):
        data_of(clinic)
