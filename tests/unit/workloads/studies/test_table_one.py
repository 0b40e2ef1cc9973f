import numpy as np
import pytest

from fedjob_protocol.algorithms import AlgorithmError
from tests.unit.workloads.studies.trials import studied, trial


def characteristics(result):
    return {each.variable: each for each in result.baseline.characteristics}


def test_table_1_has_the_figures_of_the_pooled_rows():
    table = trial(rows=203, sites=3)
    table = table.assign(
        rare=np.where(table.age > 75, table.crp**6, 0), stamp=1.7e9 + table.age, fine=table.years / 7e5, flat=0.1
    )
    table.loc[::9, "crp"] = None
    table.loc[::50, "arm"] = None
    numbers = ["age", "crp", "rare", "stamp", "fine", "flat"]
    result = studied(table, "ill ~ cut(age, c(0, 50, 99)) + smoker", by="arm", describe=[*numbers, "stage"])
    told, parts = characteristics(result), [table, table[table.arm == "drug"], table[table.arm == "placebo"]]
    assert result.baseline.events == table.ill.sum()
    assert [(each.rows, each.events) for each in result.baseline.groups] == [(len(p), p.ill.sum()) for p in parts[1:]]
    for name in numbers:
        for summary, part in zip((told[name].overall, *told[name].groups), parts, strict=True):
            assert summary.missing == part[name].isna().sum()
            assert (summary.mean, summary.standard_deviation) == pytest.approx((part[name].mean(), part[name].std()))
            quartiles = tuple(part[name].quantile([0.25, 0.5, 0.75]))
            assert summary.quartiles == pytest.approx(quartiles, rel=1e-6 if name == "fine" else 1e-14, abs=0)
    assert told["cut(age, c(0, 50, 99))"].overall.counts == ((table.age <= 50).sum(), (table.age > 50).sum())
    assert told["stage"].groups[1].counts == tuple(parts[2].stage.value_counts().sort_index())
    a, b = ((part.smoker == "Yes").mean() for part in parts[1:])
    assert told["smoker"].standardised_difference == pytest.approx(abs(a - b) / ((a - a * a + b - b * b) / 2) ** 0.5)
    a, b = (part.age for part in parts[1:])
    expected = abs(a.mean() - b.mean()) / ((a.var() + b.var()) / 2) ** 0.5
    assert told["age"].standardised_difference == pytest.approx(expected)
    assert told["flat"].standardised_difference is None
    assert (told["ill"].role, told["age"].role) == ("Outcome", "Baseline")


def test_a_member_withholds_a_split_with_a_small_cell_and_keeps_its_extremes():
    table = trial()
    late = table.index[(table.centre == 0) & (table.arm == "drug") & (table.stage == "late")]
    table.loc[late[2:], "stage"] = "early"
    table.loc[table.centre == 0, "years"] += 1.7
    result = studied(table, "pressure ~ age", statistics={}, by="arm", describe=["stage", "years"])
    told = characteristics(result)
    assert (sum(told["stage"].overall.counts), told["stage"].groups) == (len(table), ())
    assert told["age"].groups[0].quartiles[1] == table.age[table.arm == "drug"].median()
    assert "does not divide stage by group" in result.notes[0]
    assert "the quartiles of years are approximate" in result.notes[1]


def test_a_measurement_gives_no_groups():
    with pytest.raises(AlgorithmError, match=r"by: age .* more than 20 values"):
        studied(trial(), "ill ~ arm", by="age")
