"""The derived columns of a project, with a real hub and agents."""

import pytest

import fedjob
from tests.support.projects import made_up_files, served_project

pytestmark = pytest.mark.slow
NAMED = {"cubed": "(age / 50)^3", "load": "cubed + weight / 70"}


def test_an_analysis_uses_the_names_that_its_project_defines(tmp_path):
    files = made_up_files(tmp_path)
    with served_project(tmp_path, files) as team:
        project = team.project()
        team.propose(derived=NAMED | {"unused": "exp(age / 50)"})
        team.approve()
        assert "load = cubed + weight / 70" in str(project.columns())
        report = project.fit("ill ~ log(load)", timeout=300)
    expected = fedjob.fit("ill ~ log(load)", list(files.values()), derived=NAMED)
    assert list(report.coefficients) == [pytest.approx(row) for row in expected.coefficients]
    assert "unused" not in report._repr_html_()
