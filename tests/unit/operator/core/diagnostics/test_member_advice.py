"""The survey advises nothing that a member would refuse."""

import pytest

from fedjob._manifest.reading import check_document
from fedjob_client._policy.offers import ANALYSIS
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_workloads._tables.survey.member_advice import JOB_PARAMETERS, with_member_advice
from tests.support.runs import manifest

SITES = {"name": "sites", "external": {"federation": "heart"}, "data": {"name": "ward"}}
PODS = {"name": "pods", "replicas": 2, "data": {"name": "synthetic"}}


@pytest.mark.parametrize(
    ("groups", "place"),
    [
        ([PODS], "data.parameters.recode"),
        ([SITES], "the site policy's data.ward.recode"),
        ([PODS, SITES], "data.parameters.recode or, at an external client, the site policy's data.ward.recode"),
    ],
)
def test_rules_for_reading_belong_to_the_owner_of_the_file(groups, place):
    def survey(key):
        lines = [f"map them with {key}, or list all labels in data.parameters.classes"]
        return TableSurvey(sites=(), notes=lines, warnings=lines, errors=lines)

    spec = check_document(manifest("advice", rounds=1, model={"name": "logistic"}, clientGroups=groups)).spec
    assert with_member_advice(spec, survey("data.parameters.recode")) == survey(place)


def test_operator_and_member_agree_on_the_parameters_of_a_job():
    assert JOB_PARAMETERS == ANALYSIS
