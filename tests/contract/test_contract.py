"""One digest, the same results and the same warnings, wherever the clients run, with masks, and after kills."""

import re

import pytest

from fedjob_client._baseline.kept import find
from fedjob_workloads._studies.schemas.result import study_result_in
from tests.contract.cells import CELLS, Cell, run
from tests.contract.subjects import SUBJECTS
from tests.support.shared_results import once_per_run

QUICK = {
    "Study": {"member-masked-undisturbed"},
    "Boosting": {"host-plain-undisturbed"},
    "Scaffold": {"host-plain-killed"},
    "trainer with state": {"process-masked-killed"},
    "unequal groups": {"member-masked-killed"},
    "2 bits": {"host-masked-killed"},
    "own algorithm": {"host-masked-killed"},
}
"""The cells of `make test-integration`."""
MEMBERS = Cell("member", "plain", "undisturbed")
CASES = [
    pytest.param(name, cell, id=f"{name}-{cell}", marks=() if str(cell) in QUICK.get(name, ()) else pytest.mark.slow)
    for name in SUBJECTS
    for cell in CELLS[1:]
]


@pytest.fixture(scope="module")
def reference(tmp_path_factory):
    def reference_of(name, cell=CELLS[0]):
        def run_undisturbed(folder):
            return promised(run(SUBJECTS[name], cell, folder))

        return once_per_run(tmp_path_factory, f"contract: {name}, {cell}", run_undisturbed)

    return reference_of


def promised(outcome):
    assert outcome.exit == 0, outcome.output
    status, records = outcome.folder.status(), outcome.folder.rounds()
    if study := study_result_in(records[-1].results):  # a plan also succeeds if some of its models fail
        assert not study.failure
        assert not [model.reason for model in study.models or () if model.reason]
    return {
        "digests": [record.digest for record in records],
        "results": [(record.results, record.fit) for record in records],
        "loss": (records[-1].metrics or {}).get("loss", 0),
        "baselines": [[item.baseline for item in record.client_evaluations if item.baseline] for record in records],
        "warnings": {(warning.reason, warning.round) for warning in status.warnings or ()},
        # With masks, a warning of the survey names no site.
        "doubtful columns": {name for text in status.survey.warnings for name in re.findall(r"column '(\w+)'", text)},
    }


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Newton", "Study", "Boosting"])
@pytest.mark.parametrize("cell", [cell for cell in CELLS if cell.fate == "undisturbed"], ids=str)
def test_a_column_that_stands_out_is_refused_unless_it_is_checked(name, cell, tmp_path):
    outcome = run(SUBJECTS[name], cell, tmp_path, is_checked=False)
    assert outcome.exit != 0
    assert "column 'weight' has" in outcome.folder.status().message
    assert outcome.folder.committed() <= 0


@pytest.mark.matrix
@pytest.mark.parametrize(("name", "cell"), CASES)
def test_a_cell_gives_what_undisturbed_processes_give(name, cell, reference, tmp_path):
    subject, expected = SUBJECTS[name], reference(name)
    if cell.place == "member" and subject.rounds_at_random:  # a site mixes its secret into the random numbers
        of_processes, expected = expected, reference(name, MEMBERS)
        assert expected["digests"][-1] != of_processes["digests"][-1]
    assert "weight" not in expected["doubtful columns"]
    assert {reason for reason, _ in expected["warnings"]} - {"Study"} == subject.warnings

    outcome = run(subject, cell, tmp_path, rounds_before_kill=int(len(expected["digests"]) > 2))

    is_compared = "localBaseline" in subject.training
    assert any(each.metrics for each in expected["baselines"][-1]) == is_compared
    is_kept = is_compared and cell[:2] == ("member", "masked")
    if cell.sums == "masked" and (subject.traits.reads_each_site or (is_compared and not is_kept)):
        assert outcome.exit != 0
        assert re.search(r"spec\.(strategy|training\.localBaseline).* secure", outcome.output)
        assert outcome.folder.committed() == -1
    else:
        if cell.sums == "masked":  # Newton's check needs the sites' own means, as docs/studies/prediction.md says
            expected = expected | {"warnings": expected["warnings"] - {("SiteConfounds", 1)}}
            if "updateType" in subject.training and not subject.has_shared_grids:
                expected["warnings"] |= {("UpdatesNotSmaller", 1)}
        if is_kept:
            sites = [find(folder, "contract").read() for folder in sorted(tmp_path.glob("member-*/"))]
            kept = [[at.baseline for at in each] for each in zip(*sites, strict=True)]
            assert kept == [each for each in expected["baselines"] if each]
            expected["baselines"] = [[] for _ in expected["baselines"]]
        assert promised(outcome) == expected | {"loss": pytest.approx(expected["loss"], abs=1e-9)}
        assert outcome.kills == (2 if cell.fate == "killed" else 0)
        if "updateType" in subject.training and (cell.sums == "plain" or subject.has_shared_grids):
            last = outcome.folder.rounds()[-1]
            assert max(item.bytes for item in last.contributors) < 0.55 * last.model_bytes
