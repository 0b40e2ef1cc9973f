"""A site decides whether it reports on a model of its own, and is told what that sends."""

import pytest

from fedjob_client._agent.approval.description import _sent
from fedjob_client.errors import RefusedError
from fedjob_client.site import NO_SITE, SiteFile, permitted
from tests.unit.client.approval.hospital import an_analysis
from tests.unit.client.builders import a_config

POLICY = {"trainers": ["builtin:softmax"], "data": {"digits": {}}}
JOB = a_config(baseline={})


def test_a_policy_file_has_to_allow_it():
    with pytest.raises(RefusedError, match=r"report\.localBaseline: .*write `report: \{localBaseline: true\}`"):
        permitted(SiteFile(**POLICY), JOB)
    assert permitted(SiteFile(**POLICY, report={"localBaseline": True}), JOB).baseline == JOB.baseline
    assert permitted(NO_SITE, JOB).baseline == JOB.baseline


def test_no_site_tells_its_figures_in_a_private_job():
    with pytest.raises(RefusedError, match="what the job's privacy is to hide"):
        permitted(NO_SITE, a_config(baseline={}, privacy={"secureAggregation": {}}))


@pytest.mark.parametrize(
    ("policy", "lines"),
    [({}, 1), ({"statistics": {}}, 3), ({"statistics": {}, "report": {"metrics": ["loss", "roc"]}}, 2)],
)
def test_the_approval_lists_what_the_policy_lets_out(policy, lines):
    site = SiteFile(**policy, data={"patients": {"name": "npz", "path": "a.npz"}})
    added = set(_sent(an_analysis(baseline={}), site)) - set(_sent(an_analysis(), site))
    assert len(added) == lines
    assert any("that model stays here" in line for line in added)
