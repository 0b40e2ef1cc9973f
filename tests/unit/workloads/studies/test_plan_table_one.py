"""The variables that Table 1 takes from the further models of a plan."""

import pytest

from tests.unit.workloads.studies.trials import effects, studied, trial

LABELLED = 'factor(grade, levels = c(1, 2, 3), labels = c("a", "b", "c"))'


@pytest.mark.costly
@pytest.mark.parametrize(("term", "levels"), [("factor(grade)", ("1", "2", "3")), (LABELLED, ("a", "b", "c"))])
def test_table_one_has_the_confounders_of_a_further_model_as_if_the_main_one_were_weighted(term, levels):
    weights = {"propensity": f"arm ~ log(crp) + older + {term}"}
    settings = {"by": "arm", "derived": {"older": "age > 60"}}
    subgroup = {"propensity": "arm ~ pressure", "subset": "older"}

    plan = studied(trial(), "ill ~ arm", models={"weighted": weights, "subgroup": subgroup}, **settings)

    _, crp, older, grade = plan.baseline.characteristics
    assert (crp.variable, older.variable, grade.levels) == ("crp", "older", levels)
    alone = studied(trial(), "ill ~ arm", **weights, **settings).baseline
    assert [each.groups for each in plan.baseline.characteristics] == [each.groups for each in alone.characteristics]


def test_a_described_column_gets_the_labels_of_another_model():
    plan = studied(trial(), "ill ~ 1", describe="grade", models={"adjusted": f"ill ~ {LABELLED}"})

    _, grade = plan.baseline.characteristics
    assert grade.levels == ("a", "b", "c")


@pytest.mark.costly
def test_borrowed_confounders_change_neither_the_rows_nor_the_terms_of_the_main_model():
    table = trial()
    table.loc[::9, "crp"] = None
    formula = "ill ~ arm + log(grade)"

    plan = studied(
        table, formula, models={"weighted": {"formula": "ill ~ arm", "propensity": f"arm ~ crp + {LABELLED}"}}
    )

    assert effects(plan) == effects(studied(table, formula))
