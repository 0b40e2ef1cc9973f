"""An objective that makes the worst model the best is refused."""

import pytest

from fedjob_operator._api.status_models import BestModel
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._validation.contradictions import spec_problems
from tests.support.builders import a_job, chain_digest


@pytest.mark.parametrize(
    ("metric", "mode", "is_refused"),
    [
        ("accuracy", "Min", True),
        ("clients/val_loss", "Max", True),
        ("auc", "Max", False),
        ("accuracy_gap", "Min", False),
        ("neg_loss", "Max", False),
    ],
)
def test_the_mode_contradicts_a_known_metric(metric, mode, is_refused):
    spec = a_job().evaluated().objective(metric, mode).build().spec
    assert [problem.path for problem in spec_problems(spec)] == ["spec.objective.mode"] * is_refused


def test_a_stored_job_with_such_an_objective_has_its_newest_model_as_the_result():
    worst = BestModel(round=1, value=0.4, digest=chain_digest(1))
    job = a_job().evaluated().objective("accuracy", "Min").committed(3).with_status(best=worst)
    assert resulting_model(job.build()).round == 3
