"""Which jobs count as untrained, from the records of their rounds."""

import pytest

from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import RecentRound
from fedjob_operator._core.diagnostics.round_faults import is_untrained
from tests.support.builders import a_job, contribution, record

SCRIPT = a_job().clients(2, trainer="train.py")


def with_zeros(number, *clients):
    notices = [("ZeroUpdate",) if client in clients else None for client in range(2)]
    updates = [contribution(client).model_copy(update={"notices": notices[client]}) for client in range(2)]
    return record(number, 0, 1).model_copy(update={"contributors": updates})


def after(*, was_untrained):
    return FederatedJobStatus.model_construct(recent_rounds=(RecentRound.model_construct(is_untrained=was_untrained),))


@pytest.mark.parametrize(
    ("committed", "was_untrained", "expected"),
    [
        (with_zeros(1, 0, 1), None, True),
        (with_zeros(2, 0, 1), True, True),
        (record(2, 0, 1, is_zero_total=True), True, True),
        (with_zeros(2, 0, 1), None, False),
        (with_zeros(2, 0), True, False),
    ],
)
@pytest.mark.parametrize("job", [SCRIPT, a_job(), a_job().clients(2, trainer="own:Trainer")])
def test_a_model_is_untrained_until_one_update_moves_it(job, committed, was_untrained, expected):
    assert is_untrained(job.build().spec, after(was_untrained=was_untrained), committed) == expected


@pytest.mark.parametrize(
    "job",
    [
        SCRIPT.having(model={"name": "own", "initFrom": {"file": "model.npz"}}),
        SCRIPT.having(model={"name": "own", "exclude": ["head.*"]}),
    ],
)
def test_other_jobs_may_leave_their_model_alone(job):
    assert not is_untrained(job.build().spec, after(was_untrained=None), with_zeros(1, 0, 1))
