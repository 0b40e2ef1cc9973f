"""A job warns of an objective that makes its worst model the best."""

import pytest

from fedjob_operator._core.diagnostics.status_warnings import with_warnings
from tests.support.builders import a_job, record


@pytest.mark.parametrize(
    ("metric", "mode", "warns"),
    [("accuracy", "Min", True), ("loss", "Max", True), ("auc", "Max", False), ("own", "Min", False)],
)
def test_the_mode_contradicts_a_known_metric(metric, mode, warns):
    job = a_job().having(objective={"metric": metric, "mode": mode}).accepted().build()
    reasons = [warning.reason for warning in with_warnings(job, (), record(1, 0, 1))]
    assert reasons == ["ObjectiveReversed"] * warns
