"""The report's statements on the held-out rows and their AUC."""

import numpy as np
import pytest

from fedjob_client._models.ranking import class_sums
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._numerics.sums import to_fixed
from tests.support.cohorts import cohorts
from tests.unit.workloads.trees.test_report import stored


def report(folder, auc=0.7, rows=120, **parameters):
    sites = cohorts()
    for columns in sites.values():
        patients = np.arange(len(columns["age"])) // 2
        if parameters:
            columns["patient_id"] = patients
        if "split" in parameters:
            columns["part"] = np.where(patients % 4, "train", "test")
    job, records, model = stored(folder, sites=sites, rows=rows, best=None, **parameters)
    risks = np.linspace(0.1, 0.9, rows)
    totals = class_sums(np.c_[1 - risks, risks], np.arange(rows) % 2, 5)
    sums = {name: to_fixed(total) for name, total in totals.items()}
    records[-1] = records[-1].model_copy(update={"metrics": {"auc": auc}, "sums": sums})
    return report_of(JobResults.of(job, records, model))


@pytest.mark.parametrize("parameters", [{}, {"group": "patient_id"}, {"split": "part"}])
def test_methods_notes_and_figures_agree(tmp_path, parameters):
    document = report(tmp_path, **parameters)
    has_group = "group" in parameters
    assert ("Whole patients were held out." in document.methods) == has_group
    assert ("given by a column of the data." in document.methods) == ("split" in parameters)
    assert ("the AUC has no interval" in str(document.notes)) == has_group
    assert (document.metrics.auc_interval is None) == has_group
    assert ("DeLong" not in document.methods) == has_group


@pytest.mark.parametrize(("auc", "rows", "warns"), [(0.9995, 120, True), (0.99, 120, False), (1.0, 40, False)])
def test_a_nearly_perfect_auc_of_many_rows_gets_a_warning(tmp_path, auc, rows, warns):
    assert ("nearly perfect" in str(report(tmp_path, auc, rows).warnings)) == warns
