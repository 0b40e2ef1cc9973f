"""A site's policy allows or refuses localBaseline, and the approval lists the figures that are sent."""

import pytest

from fedjob_agent._approval.computation import computation_lines
from fedjob_agent._approval.description import _sent
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import NO_SITE, SiteFile
from fedjob_client.errors import RefusedError
from tests.unit.agent.approval.hospital import an_analysis
from tests.unit.client.builders import a_config

POLICY = {"trainers": ["builtin:softmax"], "data": {"digits": {}}}
JOB = a_config(baseline={})
SECURE = {"secureAggregation": {}}


def test_a_policy_file_has_to_allow_it():
    with pytest.raises(RefusedError, match=r"report\.localBaseline: .*write `report: \{localBaseline: true\}`"):
        permitted(SiteFile(**POLICY), JOB)
    assert permitted(SiteFile(**POLICY, report={"localBaseline": True}), JOB).baseline == JOB.baseline
    assert permitted(NO_SITE, JOB).baseline == JOB.baseline


def test_no_site_trains_alone_in_a_job_with_noise():
    noise = {"unit": "Client", "noiseMultiplier": 1, "clipNorm": 1, "maxEpsilon": 9}
    with pytest.raises(RefusedError, match="a job with differential privacy cannot have it"):
        permitted(NO_SITE, a_config(baseline={}, privacy=SECURE | {"differential": noise}))


def test_with_secure_sums_a_policy_limits_only_the_effort():
    job = a_config(baseline={}, privacy=SECURE, epochs=3)
    assert permitted(SiteFile(**POLICY, limits={"epochsPerRound": 6}), job).keeps_comparison
    with pytest.raises(RefusedError, match=r"3 epochs, and as many for training\.localBaseline, are more than 5"):
        permitted(SiteFile(**POLICY, limits={"epochsPerRound": 5}), job)
    assert permitted(SiteFile(**POLICY, limits={"epochsPerRound": 5}, report={"localBaseline": True}), job)


def test_with_secure_sums_the_approval_names_the_time_and_no_further_message():
    site = SiteFile(statistics={}, data={"patients": {"name": "npz", "path": "a.npz"}})
    kept = an_analysis(baseline={}, privacy=SECURE)
    (added,) = set(_sent(kept, site)) - set(_sent(an_analysis(privacy=SECURE), site))
    assert "stays here, and so do its figures" in added
    text = " ".join(computation_lines(kept, site, None))
    assert ("doubles the time" in text, "Only this site sees" in text, "report" in text) == (True, True, False)


@pytest.mark.parametrize(
    ("policy", "lines"),
    [({}, 1), ({"statistics": {}}, 3), ({"statistics": {}, "report": {"metrics": ["loss", "roc"]}}, 2)],
)
def test_the_approval_lists_what_the_policy_lets_out(policy, lines):
    site = SiteFile(**policy, data={"patients": {"name": "npz", "path": "a.npz"}})
    added = set(_sent(an_analysis(baseline={}), site)) - set(_sent(an_analysis(), site))
    assert len(added) == lines
    assert any("that model stays here" in line for line in added)
