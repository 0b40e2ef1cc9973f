"""Missing outcomes are compared between arms and sites, and a site that lacks a cause is found, plain and masked."""

from functools import partial
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.inputs.outcome_rules import Tally, uneven_arms
from fedjob_workloads._studies.inputs.outcomes import OutcomeComparison
from fedjob_workloads._studies.schemas.outcomes import Arm, AskedOutcome, AskedOutcomes
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.checks.simulated_sites import table_trainers
from fedjob_workloads._tables.survey.pooling import pool
from tests.support.disclosure.project import LocalProject
from tests.unit.client.policy import strict_member
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import studied
from tests.unit.workloads.tables.test_codes import MASKS
from tests.unit.workloads.tables.test_statistics import result_of

LIMITS = pytest.mark.parametrize("limits", [OWN_CLIENT, Disclosure(allow_event_times=True)], ids=["own", "members"])
COMPETING = {"formula": "Surv(days, cause) ~ treated", "positive": ["relapse"], "competing": ["death"]}
ARMS = AskedOutcome(model="", arms=(Arm(variable="treated", level="0"), Arm(variable="treated", level="1")))


def ward(seed, rows=300):
    draw = np.random.default_rng(seed)
    return pd.DataFrame(
        {
            "age": draw.integers(30, 90, rows),
            "treated": draw.integers(0, 2, rows),
            "arm": draw.choice(["high", "low", "placebo"], rows),
            "died": draw.integers(0, 2, rows).astype(float),
            "days": draw.integers(1, 900, rows),
            "cause": draw.choice(["alive", "relapse", "death"], rows, p=[0.45, 0.3, 0.25]),
            "luck": draw.random(rows),
        }
    )


def losing(table, share, column="died"):
    return table.assign(**{column: table[column].where(table.luck >= share)})


def without_deaths(table):
    return table.replace({"cause": {"death": "alive"}})


def findings_of(folder, tables, *, is_masked=False, limits=OWN_CLIENT, **settings):
    study = Study(**settings)
    names = {index: f"s{index}" for index in range(len(tables))}
    trainers = table_trainers(study, dict(zip(names.values(), tables, strict=True)), "none", {}, limits, folder)
    sites = [SimpleNamespace(describe=each.describe, has_noise=False) for each in trainers.values()]
    check = OutcomeComparison(study=study, site_names=names)
    asked = check.question_after(*pool(survey_here(trainers)[0].sites, "none"))
    question = AskedOutcomes.model_validate_json(asked.model_dump_json())
    return result_of(check, Inquiry(question=question, is_masked=is_masked), sites)


def warnings_of(folder, tables, **settings):
    findings = findings_of(folder, tables, **settings)
    assert findings.errors == []
    return findings.warnings


@pytest.mark.costly
@MASKS
@LIMITS
@pytest.mark.parametrize(
    ("settings", "column", "value"),
    [
        ({"formula": "died ~ age + treated"}, "treated", 1),
        ({"formula": "died ~ age", "by": "arm"}, "arm", "placebo"),
        ({"formula": "Surv(days, died) ~ arm", "subset": "age > 35"}, "arm", "low"),
    ],
)
def test_an_arm_that_loses_outcomes_is_named(tmp_path, is_masked, limits, settings, column, value):
    tables = [ward(seed, 120) for seed in range(6)]
    tables = [losing(table, np.where(table[column] == value, 0.35, 0.03)) for table in tables]
    (warning,) = warnings_of(tmp_path, tables, is_masked=is_masked, limits=limits, **settings)
    assert warning.split(" is missing much more often with ")[1].startswith(f"{column}={value} ")
    assert ":" not in warning  # it follows from the totals, and not from one site


@pytest.mark.costly
@MASKS
@LIMITS
@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (without_deaths, "hardly any row has the competing event of cause"),
        (lambda table: table.replace({"cause": {"relapse": "alive"}}), "hardly any row has the event of cause"),
        (partial(losing, share=0.45, column="days"), "days or cause is missing in more than 25% of the rows there"),
    ],
)
def test_a_site_that_records_otherwise_is_found(tmp_path, is_masked, limits, change, expected):
    tables = [ward(0), ward(1), change(ward(2))]
    findings = findings_of(tmp_path, tables, is_masked=is_masked, limits=limits, **COMPETING)
    (line,) = (*findings.errors, *findings.warnings)
    assert bool(findings.errors) == expected.startswith("hardly")
    assert line.startswith(f"{'at least one site' if is_masked else 's2'}: {expected}")


@pytest.mark.parametrize("min_cell", [1, 5])
def test_sites_of_any_size_with_random_gaps_draw_no_warning(tmp_path, min_cell):
    limits = Disclosure(min_cell=min_cell, allow_event_times=True, allow_small_groups=True)
    tables = [losing(ward(rows, rows), 0.15, "cause") for rows in (25, 30, 40, 100, 900, 3000)]
    assert warnings_of(tmp_path, tables, limits=limits, **COMPETING, by="arm") == []


def test_a_subset_may_leave_out_the_rows_without_an_outcome(tmp_path):
    tables = [losing(table, table.treated * (table.age < 60)) for table in map(ward, range(2))]
    assert warnings_of(tmp_path, tables, formula="died ~ treated", subset="age >= 60") == []


def test_rounding_at_many_small_sites_makes_no_difference_between_unequal_arms():
    # Each of 40 sites has lost 5 of 19 patients in one arm, and 2 of 8 in the other.
    assert list(uneven_arms(ARMS, [Tally(40 * 15, 40 * 5, 40 * 2), Tally(40 * 5, 0, 40 * 2)])) == []


def test_an_empty_cause_is_not_taken_for_censoring():
    table = pd.concat(ward(site).assign(centre=site) for site in range(2))
    blanks = table.assign(cause=table.cause.where(table.cause != "alive", "NA"))
    with pytest.raises(AlgorithmError, match="cause is missing in many rows that have a time"):
        studied(blanks, **COMPETING)
    filled = studied(blanks, **COMPETING, parameters={"recode": {"cause": {"values": {"NA": "alive"}}}})
    assert filled.regression == studied(table, **COMPETING).regression
    left_out = studied(blanks, **COMPETING, subset="!is.na(cause)")
    assert left_out.flow.analysed == (blanks.cause != "NA").sum()


@pytest.mark.parametrize(("share", "is_warned"), [(0.2, False), (0.35, True)])
def test_many_missing_outcomes_draw_a_warning(share, is_warned):
    result = studied(losing(ward(0, 600), share).assign(centre=0), "died ~ treated")
    assert ["died is missing in more than 25%" in line for line in result.warnings] == [True] * is_warned


def test_the_warning_reaches_the_report_and_its_page(tmp_path):
    table = pd.concat(ward(site).assign(centre=site) for site in range(2))
    report = paper(
        losing(table, 0.4 * table.treated), "age ~ treated", models=[{"name": "a", "formula": "died ~ treated"}]
    )
    report.save(tmp_path / "plan.html")
    assert any(line.startswith("model 'a': died is missing much more often") for line in report.warnings)
    assert "died is missing much more often" in (tmp_path / "plan.html").read_text(encoding="utf-8")


class TestDisclosure:
    @staticmethod
    def entries(folder, table, outcome=ARMS, entry=None):
        member = strict_member.Member(folder, {name: table[name].to_numpy() for name in table}, entry=entry)
        trainer = member.join(strict_member.study("died ~ treated + age")).trainer
        return trainer.site.outcome_counts(AskedOutcomes(outcomes=(outcome,)), trainer.limits).entries

    def test_a_few_missing_outcomes_look_like_none(self, tmp_path):
        table = ward(0)
        rank = table.groupby("treated").cumcount()
        told = []
        for lost in (0, 4, 5):
            (folder := tmp_path / str(lost)).mkdir()
            told.append(self.entries(folder, table.assign(died=table.died.where(rank >= lost))))
        assert told[0] == told[1] == {name: count for name, count in told[2].items() if "having" not in name}
        assert told[2]["0/1/having"] == 5

    def test_the_counts_are_of_patients(self, tmp_path):
        table = ward(0).sort_values("treated").assign(chart=np.arange(300) // 3)
        table.iloc[:12, table.columns.get_loc("died")] = None
        assert "0/0/having" not in self.entries(tmp_path, table, entry={"group": "chart"})

    @pytest.mark.parametrize(("variable", "level"), [("age", "50"), ("days", "1"), ("arm", "low")])
    def test_a_site_counts_only_the_arms_of_its_study(self, tmp_path, variable, level):
        outcome = AskedOutcome(model="", arms=(Arm(variable=variable, level=level),))
        assert self.entries(tmp_path, ward(0).assign(age=lambda rows: rows.age // 10 * 10), outcome) == {}

    def test_a_site_confirms_no_guess_at_a_common_number(self, tmp_path):
        table = ward(0)
        member = strict_member.Member(tmp_path, {"days": table.days.to_numpy() // 100, "age": table.age.to_numpy()})
        trainer = member.join(strict_member.study("I(days > 4) ~ age")).trainer
        question = AskedOutcomes(outcomes=(AskedOutcome(model="", values=("1", "2", "7")),))
        entries = trainer.site.outcome_counts(question, trainer.limits).entries
        assert {name.split("/")[2] for name in entries} == {"has", "lacks"}

    def test_a_project_judges_by_flags_that_no_subset_changes(self, tmp_path):
        tables = [ward(0), ward(1), without_deaths(ward(2))]
        table = pd.concat(each.assign(site=name) for each, name in zip(tables, "abc", strict=True))
        table = losing(table, 0.4 * table.treated, "cause").assign(id=range(900))
        project = LocalProject(tmp_path, table[["site", "id", "age", "treated", "cause"]])

        analyses = [
            project.ask("cause ~ treated", positive="death", may_fail_check=True, **own)
            for own in ({}, {"subset": "age > 60"})
        ]

        for analysis in analyses:
            warnings = "\n".join(analysis.survey.warnings)
            assert "at least one site: cause is missing much more often with treated=1" in warnings
            assert "at least one site: hardly any row has the event of cause" in analysis.survey.errors[0]
        first, second = (
            [each.totals for each in one.exchanges if each.name == "OutcomeComparison"] for one in analyses
        )
        assert first == second
        assert max(first[0].values()) <= len(tables)
