"""The validation of a risk model in a project."""

import pytest

from tests.integration.disclosure.patients import patients
from tests.support.disclosure.project import LocalProject
from tests.unit.workloads.studies.risk_models import measures, predictions


def test_outcomes_by_risk_need_an_exception(tmp_path):
    table = patients(rows=360)
    project = LocalProject(tmp_path, table)
    apparent = project.fit("ill ~ age + sex", validation="apparent")
    assert measures(apparent.report)["slope"]["estimate"] == pytest.approx(1)
    assert [len(groups) for groups in apparent.totals("validation-0-sums.groups")] == [1]
    assert not apparent.totals("validation-0-histogram.counts")
    assert sum(predictions(apparent.report, table).columns["prediction"]) == pytest.approx(table.ill.sum())

    earlier = apparent.report.to_dict()
    given = project.fit("ill ~ age + sex", validation=earlier)
    assert measures(given.report)["slope"]["estimate"] == pytest.approx(1)
    assert [len(groups) for groups in given.totals("validation-0-sums.groups")] == [1]
    assert not given.totals("validation-0-histogram.counts")
    assert project.fit("ill ~ age + sex", validation=earlier, is_exception=True).report.risk_groups
