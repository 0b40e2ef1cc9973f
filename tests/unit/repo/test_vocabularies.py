"""Enumerations that are defined in two places agree."""

import pytest

from fedjob_aggregator._aggregation.strategy_loader import load
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._registry.builtin import DATA_SETS, MODELS, STRATEGIES, TRAITS, implementation
from fedjob_protocol.aggregator_api import StrategySettings, checkpoint_name
from fedjob_protocol.declaration import DECLARATION, ComparingParameters, MeanParameters
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy


def test_every_reason_has_a_sentence():
    texts = [reason.description for reason in Reason]
    assert [text for text in texts if not (text[0].isupper() or text[0] == "`")] == []
    assert [text for text in texts if not text.endswith(".")] == []


def test_reasons_are_camel_case_words():
    assert [reason for reason in Reason if not (reason.value.isalpha() and reason.value[0].isupper())] == []


@pytest.mark.parametrize("name", [*STRATEGIES, *MODELS, *DATA_SETS])
def test_built_in_locations_match_the_generated_table(name: str):
    assert getattr(implementation(name), DECLARATION).name == name


@pytest.mark.parametrize("name", [name for name in STRATEGIES if not TRAITS[name].has_site_code])
def test_strategies_work_with_their_defaults(name: str):
    required = {field: 1 for field, value in STRATEGIES[name].model_fields.items() if value.is_required()}
    strategy = load(StrategySettings(name=name, parameters=required))
    assert isinstance(strategy, MeanStrategy if issubclass(STRATEGIES[name], MeanParameters) else RobustStrategy)


def test_a_parameter_of_several_strategies_has_one_schema():
    """The CRD has one schema for each name."""
    schemas: dict[str, list[object]] = {}
    for kind in STRATEGIES.values():
        for name, schema in kind.model_json_schema()["properties"].items():
            schemas.setdefault(name, []).append({**schema, "default": None})
    assert [name for name, found in schemas.items() if found != found[:1] * len(found)] == []


@pytest.mark.parametrize(("byzantine", "least"), [(0, 3), (1, 5), (498, 999)])
def test_strategies_that_compare_need_an_honest_majority(byzantine: int, least: int):
    assert ComparingParameters(byzantine=byzantine).least_updates == least


def test_checkpoints_sort_by_their_round():
    names = [checkpoint_name(number) for number in (0, 9, 10, 99_999, 999_999)]
    assert names == sorted(names)
    assert names[0] == "checkpoints/round-000000.safetensors"
