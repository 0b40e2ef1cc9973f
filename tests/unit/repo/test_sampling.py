"""A matrix of tests runs as a sample that covers every value."""

from itertools import product

from tests.support.sampling import sample


def matrix(**values):
    return {str(case): dict(zip(values, case, strict=True)) for case in product(*values.values())}


def test_a_sample_has_every_value_and_the_cases_that_always_run():
    cases = matrix(algorithm=range(30), place="abc", fate="xy")
    chosen = sample(cases, always=["(0, 'a', 'x')", "(0, 'a', 'y')"])
    assert len(chosen) == 31
    assert {"(0, 'a', 'x')", "(0, 'a', 'y')"} <= chosen
    assert {value for name in chosen for value in cases[name].values()} == {*range(30), *"abcxy"}


def test_a_twelfth_of_the_calls_run_in_whichever_order_they_were_collected():
    cases = matrix(point="ab", nth=range(60))
    assert len(sample(cases)) == 10
    assert sample(cases) == sample(dict(reversed(cases.items())))
    assert len(sample(matrix(seed=range(3)))) == 1
