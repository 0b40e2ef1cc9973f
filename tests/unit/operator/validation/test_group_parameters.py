"""A file's format in an override does not silently drop the other parameters of the data set ``csv``."""

import pytest

from tests.unit.operator.validation.test_privacy_rules import clients, problems

SHARED = {"label": "ill", "scale": 255}


def csv_problems(shared, *, group=None, evaluator=None):
    return problems(
        model={"name": "logistic"},
        data={"name": "csv", "parameters": shared},
        evaluation={"data": {"path": "test.csv", "parameters": evaluator}},
        **clients(1, data={"path": "north.csv", "parameters": group}),
    )


@pytest.mark.parametrize(("reader", "path"), [("group", "spec.clientGroups[0]"), ("evaluator", "spec.evaluation")])
@pytest.mark.parametrize("own", [{"encoding": "cp1250"}, {"delimiter": ";", "decimal": ","}])
def test_a_format_alone_is_refused_until_the_parameters_are_repeated(reader, path, own):
    (problem,) = csv_problems(SHARED, **{reader: own})
    assert problem.startswith(f"{path}.data.parameters: ")
    assert "without label, scale" in problem
    assert csv_problems(SHARED, **{reader: SHARED | own}) == []


def test_one_format_may_replace_another():
    assert csv_problems({"delimiter": ";"}, group={"encoding": "cp1250"}) == []
