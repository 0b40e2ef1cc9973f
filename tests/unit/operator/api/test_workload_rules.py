"""The choice of a workload's rules, also for an invalid spec that mixes two workloads."""

from fedjob_operator._api.resolve import planned_rounds
from fedjob_operator._api.workload import WorkloadRules, rules_of
from fedjob_operator._validation.rules import unsupported_on_cluster
from tests.unit.operator.api_samples import spec


def test_an_algorithm_without_its_model_selects_no_workload():
    mixed = spec(model={"name": "softmax"}, strategy={"name": "Boosting"})
    assert type(rules_of(mixed)) is WorkloadRules


def test_a_mixed_spec_gets_the_refusals_of_both_workloads():
    mixed = spec(
        model={"name": "trees", "parameters": {"eta": 0.1}},
        strategy={"name": "Study", "parameters": {"formula": "y ~ x"}},
        training={"localSteps": 3},
    )
    messages = {problem.path: problem.message for problem in unsupported_on_cluster(mixed)}
    assert "set learningRate instead" in messages["spec.model.parameters.eta"]
    assert "cannot use Study" in messages["spec.strategy.name"]
    assert messages["spec.training.localSteps"].startswith("a study with a formula")
    assert planned_rounds(mixed) is None
