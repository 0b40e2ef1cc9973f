"""The job configuration passed to a client process."""

import pytest

from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol.config import PartitionScheme, Role
from tests.support.builders import a_job

DIGITS = {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}}


GROUPS = [{"name": "a", "replicas": 2}, {"name": "b", "replicas": 3}]


def accepted(**spec):
    return a_job().having(**{"data": DIGITS, "clientGroups": GROUPS, **spec}).accepted().build()


@pytest.mark.parametrize(
    ("groups", "index", "name", "part"),
    [
        pytest.param(GROUPS, 0, "a-0", (0, 5), id="the first"),
        pytest.param(GROUPS, 4, "b-4", (4, 5), id="the last"),
        pytest.param([GROUPS[0], {**GROUPS[1], "data": DIGITS}], 3, "b-3", (1, 3), id="data of the group's own"),
        pytest.param([{**GROUPS[0], "maxReplicas": 4}, GROUPS[1]], 4, "b-4", (4, 7), id="some may come later"),
    ],
)
def test_a_client_is_named_after_its_group_and_has_its_part_of_the_data(groups, index, name, part):
    config = client_config(accepted(clientGroups=groups), role=PodRole.CLIENT, index=index)
    assert (config.name, config.index, config.seed, config.role) == (name, index, 7, Role.TRAINER)
    partition = config.data.partition
    assert (partition.scheme, (partition.index, partition.count)) == (PartitionScheme.DIRICHLET, part)


def test_a_group_override_keeps_unspecified_fields():
    groups = [{"name": "a", "replicas": 2, "data": {"maxTrainSamples": 10}}]

    config = client_config(accepted(clientGroups=groups), role=PodRole.CLIENT, index=0)

    assert (config.data.name, config.data.max_train_samples) == ("digits", 10)
    assert config.data.partition is not None


def test_the_evaluator_holds_all_held_out_data():
    config = client_config(accepted(), role=PodRole.EVALUATOR, index=0)

    assert (config.role, config.name, config.data.partition) == (Role.EVALUATOR, "evaluator", None)


def test_a_custom_trainer_is_imported_from_the_manifest_folder():
    groups = [{"name": "a", "replicas": 1, "trainer": "mine:Trainer"}]

    config = client_config(accepted(clientGroups=groups), role=PodRole.CLIENT, index=0, trainer_path="here")

    assert (config.trainer, config.trainer_path) == ("mine:Trainer", "here")
