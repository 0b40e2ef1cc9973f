"""The examples of the page on pod templates."""

import pytest
import yaml

from fedjob_operator._adapters.kube.admission import cluster_demands, template_faults
from fedjob_operator._api.settings import JobSettings
from tests.support.repository import ROOT, blocks
from tests.unit.operator.build.test_pods import a_job
from tests.unit.operator.build.test_template_faults import job_with

PAGE = ROOT / "docs/operate/pod-templates.md"
*SPECS, VALUES = map(yaml.safe_load, blocks(PAGE, "yaml"))


@pytest.mark.parametrize("spec", SPECS)
def test_each_template_passes_validation(spec):
    job = a_job(**spec)
    assert [*template_faults(job), *cluster_demands(job)] == []


def test_the_message_and_the_values_are_those_of_the_program():
    (fault,) = template_faults(job_with({"resources": {"limits": {"memory": "4GB"}}}, {}))
    assert [str(fault)] == [block.strip() for block in blocks(PAGE, "text")]
    assert JobSettings.model_validate(VALUES["jobs"]).extra_volume_types == {"nfs"}
