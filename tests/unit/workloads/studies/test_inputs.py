"""A study's subset, dates and computed terms are compared between the sites, plain and masked."""

import re
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client.testing import simulate
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.inputs.flags import flags_against_totals
from fedjob_workloads._studies.inputs.statistics import InputSurvey
from fedjob_workloads._studies.inputs.totals import PooledInput, PooledOutline
from fedjob_workloads._studies.schemas.inputs import study_inputs
from fedjob_workloads._studies.schemas.outline import InputOutline
from fedjob_workloads._studies.site.placeholder_dates import is_placeholder_date
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.checks.simulated_sites import table_trainers
from fedjob_workloads._tables.survey.pooling import pool
from tests.unit.client.policy import strict_member
from tests.unit.workloads.tables.test_codes import MASKS
from tests.unit.workloads.tables.test_statistics import result_of

ROW = np.arange(160)
AGE = "I((seen - born)/365.25)"
SHARE = "the subset keeps a very different share"


def clinic(seed, rows=160):
    draw = np.random.default_rng(seed)
    seen = np.datetime64("2021-01-01") + draw.integers(0, 700, rows)
    before = draw.normal(140, 20, rows).round()
    return {
        "y": draw.normal(50, 10, rows).round(1),
        "glucose": draw.lognormal(1.8, 0.3, rows).round(1),
        "kg": draw.normal(78, 13, rows).round(),
        "visits": draw.poisson(1.7, rows),
        "sex": draw.integers(0, 2, rows),
        "status": draw.integers(0, 3, rows),
        "smoking": draw.choice(["never", "former", "current"], rows, p=[0.5, 0.38, 0.12]),
        "born": seen - draw.integers(30 * 365, 85 * 365, rows),
        "seen": seen,
        "left": seen + draw.integers(1, 30, rows),
        "before": before,
        "after": before - draw.normal(8, 3, rows).round(),
    }


def compared(folder, tables, study, *, is_masked, limits=OWN_CLIENT):
    """Return the findings about the inputs, with each message passed through JSON."""
    names = dict(enumerate("abcdefgh"[: len(tables)]))
    trainers = table_trainers(study, dict(zip(names.values(), tables, strict=True)), "none", {}, limits, folder)
    sites = [SimpleNamespace(describe=each.describe, has_noise=False, tell_owner=print) for each in trainers.values()]
    survey, preparation = pool(survey_here(trainers)[0].sites, "none")
    checks = [InputSurvey(study=study, site_names=names)]
    while checks:
        (check,) = checks
        sent = check.question_after(survey, preparation).model_dump_json(by_alias=True)
        question = check.question_type.model_validate_json(sent)
        findings = result_of(check, Inquiry(question=question, is_masked=is_masked), sites)
        checks = check.further_checks(findings)
    return findings


def said(findings):
    return [*findings.errors, *findings.warnings]


def in_first(rows, column, value):
    return lambda table: {column: np.where(rows > ROW, value, table[column].astype(str))}


def respelt(table):
    return {"smoking": np.char.replace(table["smoking"], "current", "active")}


def a_year_later(table):
    return {"left": table["left"] + 365}


MISTAKES = {
    "unit": ("y ~ 1", "glucose > 7", lambda table: {"glucose": table["glucose"] * 18}, ["'glucose' has a med", SHARE]),
    "unit, same rows": ("y ~ 1", "kg > 20", lambda table: {"kg": table["kg"] * 2.2}, ["'kg' has a median"]),
    "word": ("y ~ 1", "smoking != 'current'", respelt, ["'smoking' lacks a value .*'current'"]),
    "listed word": ("y ~ 1", "smoking %in% c('never', 'current')", respelt, ["'smoking' lacks a value"]),
    "codes": ("y ~ 1", "sex == 1", lambda table: {"sex": table["sex"] + 1}, ["'sex' seems to have the codes"]),
    "999": ("y ~ 1", "kg > 70", in_first(6, "kg", "999"), ["'kg' has a number such as"]),
    "constant": ("y ~ 1", "kg < 200", in_first(len(ROW), "kg", "0"), ["'kg' is constant there"]),
    "gaps": ("y ~ 1", "kg > 20", in_first(90, "kg", "NA"), [SHARE]),
    "early date": (f"y ~ {AGE}", None, in_first(8, "born", "1900-01-01"), ["'born' has a date such as"]),
    "zero date": (f"y ~ {AGE}", None, in_first(12, "born", "1970-01-01"), ["'born' has a date such as"]),
    "date of the subset": ("y ~ 1", "left > '2021-06-01'", in_first(8, "left", "9999-12-31"), ["'left' has a date"]),
    "duration": ("y ~ I(left - seen)", None, a_year_later, [r"I\(left - seen\) has a median"]),
    "duration in a category": ("y ~ I(left - seen > 9)", None, a_year_later, ["duration left - seen has"]),
    "duration of the subset": ("y ~ 1", "left > seen", a_year_later, ["duration left - seen has"]),
    "swapped columns": (
        "y ~ I(after - before)",
        None,
        lambda table: {"after": table["before"], "before": table["after"]},
        [r"I\(after - before\) has a median"],
    ),
}


@pytest.mark.costly
@MASKS
@pytest.mark.parametrize("limits", [OWN_CLIENT, Disclosure()], ids=["own", "members"])
@pytest.mark.parametrize(("formula", "subset"), list(dict.fromkeys(case[:2] for case in MISTAKES.values())))
def test_sites_without_the_mistakes_get_no_warning(tmp_path, is_masked, limits, formula, subset):
    study = Study(formula=formula, subset=subset)
    tables = [clinic(seed) for seed in range(3)]
    assert said(compared(tmp_path, tables, study, is_masked=is_masked, limits=limits)) == []


@pytest.mark.costly
@MASKS
@pytest.mark.parametrize("limits", [OWN_CLIENT, Disclosure()], ids=["own", "members"])
@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_at_one_site_is_found(tmp_path, is_masked, limits, mistake):
    formula, subset, change, expected = MISTAKES[mistake]
    study = Study(formula=formula, subset=subset)
    tables = [clinic(seed) for seed in range(3)]
    tables[2] |= change(tables[2])
    findings = compared(tmp_path, tables, study, is_masked=is_masked, limits=limits)
    warnings = [*findings.errors, *findings.warnings]
    assert len(findings.errors) == (mistake != "gaps")
    assert len(warnings) == len(expected), warnings
    assert all(map(re.search, expected, warnings)), warnings
    assert all(line.startswith(("at least one site: " if is_masked else "c: ", "column ")) for line in warnings)


@pytest.mark.costly
@MASKS
@pytest.mark.parametrize("sites", [2, 4])
@pytest.mark.parametrize("mistake", ["unit, same rows", "word"])
def test_a_mistake_at_half_of_the_sites_is_found(tmp_path, is_masked, sites, mistake):
    formula, subset, change, (expected,) = MISTAKES[mistake]
    tables = [clinic(seed) for seed in range(sites)]
    for table in tables[1::2]:
        table |= change(table)  # noqa: PLW2901 - in place
    (line,) = said(compared(tmp_path, tables, Study(formula=formula, subset=subset), is_masked=is_masked))
    assert re.search(expected, line)


@pytest.mark.costly
@MASKS
@pytest.mark.parametrize(
    ("formula", "subset", "change"),
    [
        (f"y ~ {AGE}", "born > '1900-01-01'", in_first(8, "born", "1900-01-01")),
        ("y ~ 1", "kg < 999", in_first(8, "kg", "999")),
        ("y ~ 1", "!(smoking %in% c('current', 'active'))", respelt),
        ("y ~ 1", "smoking != 'current'", lambda _: {"smoking": np.where(ROW % 2, "never", "former")}),
        ("Surv(left - seen, sex) ~ 1", None, lambda table: {"left": table["seen"] + 1 + ROW % 90}),
    ],
)
def test_a_harmless_difference_draws_no_warning(tmp_path, is_masked, formula, subset, change):
    tables = [clinic(0), clinic(1), clinic(2) | change(clinic(2))]
    assert said(compared(tmp_path, tables, Study(formula=formula, subset=subset), is_masked=is_masked)) == []


@MASKS
def test_sites_of_any_size_do_not_differ_by_chance(tmp_path, is_masked):
    study = Study(formula=f"y ~ {AGE} + I(glucose^2)", subset="visits > 0 & smoking != 'current' & status != 2")
    tables = [clinic(rows, rows) for rows in (4, 9, 15, 25, 40, 100, 900, 2000)]
    assert said(compared(tmp_path, tables, study, is_masked=is_masked)) == []


@MASKS
def test_a_heap_that_ends_at_a_quartile_is_no_difference(tmp_path, is_masked):
    tables = [clinic(0) | {"months": np.where(early > ROW, 2 * ROW, 120)} for early in (30, 32, 50)]
    assert said(compared(tmp_path, tables, Study(formula="y ~ 1", subset="months > 6"), is_masked=is_masked)) == []


def test_listing_a_placeholder_as_missing_ends_its_warning():
    table = clinic(0) | in_first(8, "born", "1900-01-01")(clinic(0))
    end = simulate(Study(formula=f"y ~ {AGE}"), [table], parameters={"recode": {"born": {"missing": ["1900-01-01"]}}})
    assert (end.warnings, end.results[0].flow.analysed) == ((), len(ROW) - 8)


def test_a_term_does_not_repeat_the_refusal_of_its_column(tmp_path):
    tables = [clinic(0), clinic(1), clinic(2) | {"kg": clinic(2)["kg"] * 1000}]
    sites = dict(zip("abc", tables, strict=True))
    survey, _ = survey_here(table_trainers(Study(formula="y ~ log(kg)"), sites, "none", {}, OWN_CLIENT, tmp_path))
    (error,) = survey.errors
    assert "column 'kg'" in error


@MASKS
def test_censored_codes_draw_the_caveat_on_competing_events(tmp_path, is_masked):
    def warnings(event):
        study = Study(formula=f"Surv(y, {event}) ~ kg")
        return compared(tmp_path, [clinic(0), clinic(1)], study, is_masked=is_masked).warnings

    assert "competing event" in warnings("status == 2")[0]
    assert warnings("status > 0") == warnings("sex == 1") == []


@MASKS
def test_a_note_names_the_numbers_that_a_policy_withholds(tmp_path, is_masked):
    study = Study(formula="y ~ 1", subset="kg > 70")
    limits = Disclosure(allow_quantiles=False)
    (note,) = compared(tmp_path, [clinic(0), clinic(1)], study, is_masked=is_masked, limits=limits).notes
    assert "the numbers of column 'kg' are not compared" in note


@pytest.mark.parametrize(
    ("extra", "is_found"),
    [
        (["9999-12-31"] * 900, True),
        (["9999-12-31", "2099-12-31"], True),
        (["0001-01-01"], True),
        (["1911-11-11"] * 4, True),
        (["2045-03-01", "2051-07-09", "2060-01-20"], True),  # a wrong century
        (["1919-05-17"], False),
        (["1970-01-01"] * 2, False),
        ([f"{year}-01-01" for year in range(1940, 1990)] * 9, False),
        (["1993-12-31"] * 200, False),  # the end of follow-up
    ],
)
def test_placeholders_among_dates(extra, is_found):
    days = np.concatenate([clinic(0)["born"], np.array(extra, dtype="datetime64[D]")]).astype(float)
    assert is_placeholder_date(days).tolist() == [False] * len(ROW) + [is_found] * len(extra)


class TestDisclosure:
    @staticmethod
    def outline(folder, table, subset, *, asked=None, entry=None):
        member = strict_member.Member(folder, table, entry=entry)
        trainer = member.join(strict_member.study("y ~ 1", subset=subset)).trainer
        inputs = study_inputs(Study(formula="y ~ 1", subset=asked or subset).selection())
        return trainer.site.outline([*inputs], trainer.limits)

    def test_the_values_of_a_few_excluded_patients_change_nothing(self, tmp_path):
        outlines = []
        for kg, smoking in (("3", "pipe"), ("19", "never"), ("-99", "former")):
            table = clinic(0)
            table |= in_first(4, "kg", kg)(table) | in_first(4, "smoking", smoking)(table)
            outlines.append(self.outline(tmp_path, table, "kg > 20 & smoking != 'current'"))
        assert outlines[0].inputs[0].quartiles
        assert outlines[0] == outlines[1] == outlines[2]

    def test_another_subset_gets_no_other_figures(self, tmp_path):
        subsets = ("kg > 70", "kg < 90", "kg + 0.3 > 70", "log(kg) > 4")
        (inputs,) = {self.outline(tmp_path, clinic(0), subset).inputs for subset in subsets}
        assert inputs[0].quartiles.median == pytest.approx(np.median(clinic(0)["kg"]), abs=1.5)

    def test_a_site_describes_only_the_inputs_of_its_study(self, tmp_path):
        outline = self.outline(tmp_path, clinic(0), "smoking != 'never'", asked="kg > 1 & smoking != 'pipe'")
        assert outline.inputs == (InputOutline(), InputOutline())

    def test_no_figure_of_a_date_is_told(self, tmp_path):
        assert self.outline(tmp_path, clinic(0), "born - as.Date('1950-01-01') > 0").inputs == (InputOutline(),)

    @pytest.mark.parametrize(("patients", "is_told"), [(4, False), (5, True)])
    def test_flags_and_values_count_patients(self, tmp_path, patients, is_told):
        table = clinic(0) | {"chart": ROW // 3}
        for column, value in (("kg", "999"), ("born", "1900-01-01"), ("smoking", "pipe")):
            table |= in_first(3 * patients, column, value)(table)
        subset = "kg > 20 & born < '2000-01-01' & smoking != 'never'"
        kg, born, smoking = self.outline(tmp_path, table, subset, entry={"group": "chart"}).inputs
        assert (kg.has_missing_code, born.has_placeholder_date) == (is_told, is_told)
        assert len(smoking.common_values) == 3 + is_told

    def test_quartiles_need_a_cell_of_patients_in_each_quarter(self, tmp_path):
        outline = self.outline(tmp_path, clinic(0) | {"chart": ROW % 19}, "kg > 20", entry={"group": "chart"})
        assert outline.inputs == (InputOutline(is_withheld=True),)

    @pytest.mark.parametrize("count", [1, 160, 161, 2**53])
    def test_no_invented_totals_make_a_site_fail(self, tmp_path, count):
        outline = self.outline(tmp_path, clinic(0), "kg > 70")
        (study_input,) = study_inputs(Study(formula="y ~ 1", subset="kg > 70").selection())
        for figures in ((0, 1e-20), (-1e20, 1e20), (1e20, 1e-20), (5e-324, 1)):
            total = PooledInput(input=study_input, quartiles=(count, *figures))
            flags = flags_against_totals(outline, PooledOutline(rows=(count, 2**53), inputs=(total,)))
            assert {*flags} <= {"other_share", "0/far", "0/nearly_far"}
