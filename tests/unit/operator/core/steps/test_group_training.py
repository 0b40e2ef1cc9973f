"""Tasks and configurations of groups with a training of their own."""

import pytest

from fedjob_operator._core.state.actions import StartTask
from tests.support.builders import a_job, of_type, seen, settled


def two_groups(of_job, of_group):
    groups = [{"name": "slow", "replicas": 1}, {"name": "fast", "replicas": 1, "training": of_group}]
    return a_job().having(training=of_job, clientGroups=groups)


def amount(config):
    return config.local_steps, config.epochs, config.batch_size


@pytest.mark.parametrize(
    ("of_job", "of_group", "slow", "fast"),
    [
        ({"localSteps": 5}, {"localSteps": 40}, (5, 1, 32), (40, 1, 32)),
        ({"localSteps": 5}, {"epochs": 1}, (5, 1, 32), (None, 1, 32)),
        ({"epochs": 3}, {"localSteps": 40}, (None, 3, 32), (40, 1, 32)),
        ({"epochs": 3, "batchSize": 8}, {"epochs": 6}, (None, 3, 8), (None, 6, 8)),
        ({"localSteps": 5}, {"batchSize": 64}, (5, 1, 32), (5, 1, 64)),
    ],
)
def test_a_task_carries_the_values_of_its_group(of_job, of_group, slow, fast):
    observed = seen().aggregator(committed=0, term=1).ready(0, 1).round(1)
    _, step = settled(two_groups(of_job, of_group).in_round(1, 0, 1), observed)
    assert [amount(item.task.config) for item in of_type(step, StartTask)] == [slow, fast]
