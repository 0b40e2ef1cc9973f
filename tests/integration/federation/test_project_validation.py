"""Leaving out each site in a project of four members, whose sums are masked."""

import pandas as pd
import pytest
import statsmodels.formula.api as smf
from sklearn.metrics import brier_score_loss, roc_auc_score

from tests.support.projects import made_up_files, served_project
from tests.unit.workloads.studies.risk_models import measures

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")]
FORMULA = "ill ~ age + sex"


def test_each_consenting_member_is_predicted_by_the_other_three(tmp_path):
    files = made_up_files(tmp_path, ("north", "south", "east", "west"))
    sources = {site: (file, "--set", "statistics.allowSiteEstimates=true") for site, file in files.items()}
    with served_project(tmp_path, sources) as team:
        report = team.project().fit(FORMULA, validation="leave-site-out")

    report.save(tmp_path / "validation.html")
    table = pd.concat(pd.read_csv(file).assign(site=site) for site, file in files.items())
    table["ill"] = (table.ill == "yes") * 1
    for site, rows in table.groupby("site"):
        risks = smf.logit(FORMULA, table[table.site != site]).fit(disp=False).predict(rows)
        found = measures(report, site)
        assert found["auc"]["estimate"] == pytest.approx(roc_auc_score(rows.ill, risks.round(12)))
        assert found["brier"]["estimate"] == pytest.approx(brier_score_loss(rows.ill, risks))
    assert not report.project["is_exception"]
    assert report.calibration_curve
    assert not report.risk_groups
