"""The warnings and errors of a study, on a cluster."""

import pytest

from fedjob_operator._api.status import MAX_WARNINGS
from fedjob_operator._api.types import Phase
from fedjob_operator._core.diagnostics.status_warnings import with_warnings
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.masks import MasksError
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._records.site_names import site_level
from fedjob_protocol.aggregator_api import FailedClient
from fedjob_workloads._studies.schemas.result import StudyResult
from tests.support.builders import CLUSTER, a_job, record, seen, settled


def study(formula="ill ~ age"):
    return a_job().having(
        model={"name": "none"},
        strategy={"name": "Study", "parameters": {"formula": formula}},
        data={"name": "table"},
        clientGroups=[
            {"name": name, "replicas": 1, "data": {"path": f"/{name}.csv"}} for name in ("north", "south", "lake")
        ],
    )


def after_failure(job, reason, message):
    failure = FailedClient(client=1, reason=reason, message=message)
    what = seen().checked().aggregator(committed=1).ready(0, 1, 2).round(2, RoundState.ABANDONED, failed=[failure])
    return settled(job.in_round(2, 0, 1, 2), what, platform=CLUSTER)[0].status


@pytest.mark.parametrize("formula", ["ill ~ age +", "ill ~ poly(age, 2)", "age", 3])
def test_a_bad_formula_is_one_problem_before_any_pod(formula):
    job, decision = settled(study(formula), seen().checked(), platform=CLUSTER)
    assert (job.status.reason, decision.actions) == (Reason.INVALID_SPEC, ())
    assert job.status.message.count("spec.") == job.status.message.count("spec.strategy.parameters.formula: ") == 1


@pytest.mark.parametrize(
    ("reason", "expected"),
    [
        (Reason.STRATEGY_FAILED, ("StrategyFailed", "see lake")),
        (Reason.TRAINER_ERROR, ("DataError", "south: see lake")),
        (Reason.REFUSED_BY_SITE, ("RefusedBySite", "south: see lake")),
    ],
)
def test_an_error_in_a_round_is_not_tried_again(reason, expected):
    status = after_failure(study(), reason, f"see {site_level(2)}")
    cause, _, next_step = status.message.partition("; ")
    assert (status.phase, status.reason, cause) == (Phase.FAILED, *expected)
    assert next_step.startswith("`fedjob resume")


def test_a_late_site_gets_another_attempt():
    assert after_failure(study(), Reason.DEADLINE_EXCEEDED, "late").current_round.attempt == 2


def test_masks_that_do_not_cancel_are_no_error_of_the_formula():
    job = study().having(privacy={"secureAggregation": {}, "columns": [{"name": "ill"}, {"name": "age"}]})
    assert after_failure(job, Reason.STRATEGY_FAILED, str(MasksError())).reason == Reason.SEAL_BROKEN


def test_a_pod_whose_table_does_not_fit_is_not_replaced():
    what = seen().checked().aggregator().ready(0, 2).exited(index=1, reason=Reason.DATA_ERROR, message="no column")
    status = settled(study().accepted(), what, platform=CLUSTER)[0].status
    assert (status.phase, status.message) == (Phase.FAILED, "south (client 1): no column")


def test_warnings_name_their_sites_and_fit_into_the_status():
    result = StudyResult.model_construct(warnings=tuple(map(site_level, range(MAX_WARNINGS + 5))))
    job, last = study().accepted().build(), record(2, 0, 1, 2).model_copy(update={"results": (result,)})
    warnings = with_warnings(job, (), last)
    assert [each.message for each in warnings[:4]] == ["north", "south", "lake", "client 3"]
    assert (len(warnings), warnings[-1].message[:10]) == (MAX_WARNINGS, "and 6 more")
    assert with_warnings(job, warnings, last) == warnings
