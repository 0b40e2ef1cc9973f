"""Which patients with missing values a site leaves out of a new cohort."""

import numpy as np
import pytest

from fedjob_protocol._federation.projects import Project
from fedjob_workloads._tables.cohort.few_gaps import few_gaps, rows_with


def left_out(models, rows=400, patients=None, **lacking):
    lacks = {key: np.isin(np.arange(rows), list(places)) for key, places in lacking.items()}
    everyone = np.ones(rows, dtype=bool)
    return np.flatnonzero(everyone & rows_with(few_gaps(models, lacks, everyone, patients, 5), lacks)).tolist()


@pytest.mark.parametrize(("gaps", "lost"), [(0, 0), (1, 1), (14, 14), (15, 0)])
def test_only_few_are_left_out(gaps, lost):
    assert len(left_out([["a"]], a=range(gaps))) == lost


def test_the_few_between_two_models_with_many_gaps_are_left_out():
    assert left_out([["a"], ["a", "b"]], a=range(50), b=range(10, 52)) == [50, 51]


def test_few_gaps_among_many_of_the_same_model_cost_nothing():
    assert left_out([["a", "b"]], a=range(50), b=[60]) == []


def test_a_site_loses_at_most_a_tenth_and_begins_with_the_rarest():
    assert left_out([["a"], ["b"]], rows=100, a=range(9), b=[50, 51]) == [50, 51]
    assert left_out([["a"]], rows=20, a=range(4)) == [0, 1, 2, 3]


def test_patients_count_and_not_their_rows():
    assert len(left_out([["a"]], patients=np.arange(400) // 4, a=range(20))) == 20


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ({"formula": "y ~ log(a) + strata(.site)", "describe": ["b"]}, [("a", "y")]),
        ({"formula": "y ~ I(a %in% 1) + is.na(b)"}, [("y",)]),
        ({"formula": "y ~ 1", "subset": "!is.na(a) & b > 0"}, [("a", "y")]),
        ({"formula": "y ~ a", "models": [{"name": "more", "formula": "y ~ b"}]}, [("a", "y"), ("b", "y")]),
        ({"formula": "y ~ .", "ignore": ["b"]}, [("a", "y")]),
        ({"label": "y", "model": "trees"}, []),
    ],
)
def test_a_model_requires_the_columns_whose_gaps_drop_a_row(entry, expected):
    key = f"ed25519:{'0' * 64}"
    fields = {"name": "p", "purpose": "P", "researchers": ["ada"], "data": "d", "until": "2999-01-01", "declared": []}
    of_hub = {"hub": key, "revision": 1, "keys": {"ada": key}}
    project = Project(**fields, **of_hub, columns=[*"yab"], sites=[*"nse"], analyses=[{"name": "main", **entry}])
    assert list(project.protected_models) == expected
    assert project.model_copy(update={"sites": ("n", "s")}).protected_models == ()
