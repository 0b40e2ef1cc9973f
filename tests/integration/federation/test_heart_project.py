"""An analyst's twenty analyses of the four heart hospitals, after one approval at each."""

import re

import pytest

from fedjob import WaitTimeoutError
from tests.support.federations import at_each
from tests.support.heart_analyses import (
    ADVICE,
    AS_ADVISED,
    HEART_PROPOSAL,
    HOSPITALS,
    REFUSED,
    TWENTY,
    assert_same_estimates,
    estimates_of,
    heart_sources,
    pooled_estimates,
    pooled_sample,
    run_all,
)
from tests.support.projects import served_project
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.public, pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")]


def test_sixteen_equal_the_pooled_fit_and_the_others_have_a_way_on(tmp_path):
    with served_project(tmp_path, heart_sources(), **HEART_PROPOSAL) as team:
        project = team.project()
        reports, refusals = run_all(project, TWENTY)
        assert refusals.keys() == REFUSED, refusals
        for number, report in reports.items():
            assert_same_estimates(estimates_of(report), pooled_estimates(TWENTY[number]))
        assert reports[2].flow["analysed"] == len(pooled_sample()) == 740
        for number, advice in ADVICE.items():
            assert advice in str(refusals[number])
            assert not set(HOSPITALS) & set(re.findall(r"\w+", str(refusals[number])))

        for analysis in AS_ADVISED.values():
            assert_same_estimates(estimates_of(project.fit(analysis.formula)), pooled_estimates(analysis))

        with pytest.raises(WaitTimeoutError):
            project.fit(TWENTY[20].formula, exception="planned in the protocol", timeout=0.1)
        number = len(project.analyses())
        job = f"heart-risk-{number}"
        wait_until(lambda: set(team.heart.verdicts(job).values()) == {"AwaitingApproval"}, "the question")
        assert estimates_of(project.fit(TWENTY[2].formula)) == estimates_of(reports[2])  # it need not wait meanwhile
        at_each(team.agents.values(), "approve", job)
        assert_same_estimates(estimates_of(project.report(number)), pooled_estimates(TWENTY[20]))
