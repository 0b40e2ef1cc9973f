"""Which jobs count as untrained, from the records of their rounds."""

import pytest

from fedjob_operator._api.status import FederatedJobStatus, RecentRound
from fedjob_operator._core.diagnostics.scripts import is_untrained
from fedjob_protocol._messages.report_privacy import disclosed
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol.aggregator_api import TrainingReport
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
def test_a_model_is_untrained_until_one_update_moves_it(committed, was_untrained, expected):
    assert is_untrained(SCRIPT.build().spec, after(was_untrained=was_untrained), committed) == expected


@pytest.mark.parametrize(
    "job",
    [
        a_job(),
        a_job().clients(2, trainer="own:Trainer"),
        SCRIPT.having(model={"name": "own", "initFrom": {"file": "model.npz"}}),
        SCRIPT.having(model={"name": "own", "exclude": ["head.*"]}),
    ],
)
def test_other_jobs_may_leave_their_model_alone(job):
    assert not is_untrained(job.build().spec, after(was_untrained=None), with_zeros(1, 0, 1))


@pytest.mark.parametrize(
    ("privacy", "notices"),
    [
        ({"secureAggregation": {}}, ("BuffersDiffer",)),
        ({"differential": {"unit": "Client", "noiseMultiplier": 1, "clipNorm": 1, "maxEpsilon": 8}}, None),
    ],
)
def test_a_private_job_learns_no_name_of_a_buffer(privacy, notices):
    report = TrainingReport(notices=("BuffersDiffer",), replaced=("pos_weight",))
    assert disclosed(report, Privacy.model_validate(privacy)) == TrainingReport(notices=notices)
