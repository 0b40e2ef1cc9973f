"""Manifests with pictures and texts."""

import pytest

from fedjob_operator._api.resolve import evaluation_modes
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._validation.tables import table_problems


def spec_of(model, name, parameters=None, group=None, **more):
    groups = [{"name": "north", "replicas": 3, "data": {"path": "north"}, **(group or {})}]
    data = {"name": name, "parameters": parameters or {}}
    return FederatedJobSpec.model_validate(
        {"rounds": 1, "model": {"name": model}, "data": data, "clientGroups": groups, **more}
    )


@pytest.mark.parametrize(
    ("model", "name", "more", "path", "words"),
    [
        ("mlp", "images", {}, "name", "use the model image-classifier"),
        ("text-classifier", "texts", {}, "parameters.label", "needs it"),
        ("language-model", "texts", {"parameters": {"label": "y"}}, "parameters.label", "learns no label"),
        ("image-classifier", "images", {"privacy": {"secureAggregation": {}}}, "parameters.classes", "missing"),
    ],
)
def test_model_and_data_have_to_fit(model, name, more, path, words):
    (problem,) = table_problems(spec_of(model, name, **more))
    assert (problem.path, words in problem.message) == (f"spec.data.{path}", True)
    assert not list(table_problems(spec_of(model, name, group={"trainer": "own:Own"}, **more)))


def test_clients_evaluate_if_only_they_have_the_data_of_a_built_in_model():
    assert evaluation_modes(spec_of("image-classifier", "images")) == ("Clients",)
    assert evaluation_modes(spec_of("image-classifier", "images", group={"trainer": "own:Own"})) == ("Evaluator",)
