"""Tasks and configurations of groups with a training of their own."""

import pytest

from fedjob_operator._api.status_rounds import PrivacyStatus
from fedjob_operator._build.config import client_config
from fedjob_operator._build.job_scope import Pins, analysis_of
from fedjob_operator._core.state.actions import AskClients, OpenRound, StartTask
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_protocol._privacy.accountant import spent
from fedjob_protocol._records.round_states import RoundState
from tests.support.builders import a_job, of_type, only, record, seen, settled
from tests.unit.operator.report.test_training import report

RECORDS = {"differential": {"unit": "Record", "noiseMultiplier": 3, "maxEpsilon": 4}}
STUDY = {"model": {"name": "none"}, "strategy": {"name": "Study", "parameters": {"formula": "ill ~ age"}}}


def two_groups(of_job, of_group):
    groups = [{"name": "slow", "replicas": 1}, {"name": "fast", "replicas": 1, "training": of_group}]
    return a_job().having(training=of_job, clientGroups=groups)


def configs(job):
    return [client_config(job.accepted().build(), role=PodRole.CLIENT, index=index) for index in (0, 1)]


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


@pytest.mark.parametrize(
    ("fields", "of_group", "path", "reason"),
    [
        ({"model": {"name": "trees"}}, {"epochs": 2}, "training", "has no optimizer at the sites"),
        ({"model": {"name": "logistic"}, "strategy": {"name": "Newton"}}, {"batchSize": 2}, "training", "no optimizer"),
        (STUDY, {"epochs": 2}, "training", "a study with a formula has no optimizer"),
        ({"privacy": RECORDS}, {"localSteps": 2}, "training.localSteps", "accounts for whole epochs"),
    ],
)
def test_values_without_a_meaning_are_refused(fields, of_group, path, reason):
    problems = unsupported_on_cluster(two_groups({}, of_group).having(**fields).build().spec)
    (problem,) = [each for each in problems if each.path.startswith("spec.clientGroups[1].training")]
    assert (problem.path, reason in problem.message) == (f"spec.clientGroups[1].{path}", True)


@pytest.mark.parametrize(("trainer", "is_refused"), [("train.py", False), ("fedjob_client.flower:FlowerTrainer", True)])
def test_a_script_may_have_steps_but_a_flower_app_may_not(trainer, is_refused):
    job = a_job().clients(2, trainer=trainer, training={"localSteps": 4}).having(training={"localSteps": 2})
    refused = [each.path for each in unsupported_on_cluster(job.build().spec) if "training" in each.path]
    assert refused == (["spec.training.localSteps", "spec.clientGroups[0].training"] if is_refused else [])


def test_a_trainer_is_asked_at_its_start_only_about_the_steps_of_its_own_group():
    own = {"replicas": 1, "trainer": "own:Trainer"}
    groups = [own | {"name": "a"}, own | {"name": "b", "training": {"localSteps": 9}}]
    first, second = configs(a_job().having(clientGroups=groups))
    assert (first.training, second.training.local_steps) == (None, 9)


@pytest.mark.parametrize(("of_group", "is_signed"), [(None, False), ({"epochs": 2}, False), ({"epochs": 3}, True)])
def test_only_unequal_values_under_masks_need_a_field_that_earlier_releases_refuse(of_group, is_signed):
    job = two_groups({"epochs": 2}, of_group)
    assert [config.group_training for config in configs(job)] == [None, None]
    first, second = (config.group_training for config in configs(job.having(privacy={"secureAggregation": {}})))
    assert first == second
    assert [(each.clients, each.epochs) for each in first or ()] == [(range(1), 2), (range(1, 2), 3)] * is_signed


def test_the_sites_of_a_federation_approve_the_values_of_their_group():
    external = {"federation": "heart", "members": ["north", "south"]}
    sites = {"name": "sites", "external": external, "training": {"localSteps": 9, "batchSize": 4}}
    job = a_job().having(training={"epochs": 2}, clientGroups=[{"name": "own", "replicas": 1}, sites])
    scope = analysis_of(job.accepted().build(), Pins(rounds=2, code=None, init_from=None))
    assert amount(scope.training) == (9, 1, 4)
    assert (scope.config.local_steps, scope.config.epochs, scope.config.training) == (9, 1, scope.training)


def test_clients_evaluate_in_the_batches_of_their_group_and_the_evaluator_in_those_of_the_job():
    groups = [{"name": "small", "replicas": 1, "training": {"batchSize": 4}}, {"name": "other", "replicas": 1}]
    job = a_job().having(clientGroups=groups).evaluated(modes=["Evaluator", "Clients"]).in_round(1, 0, 1)
    done = record(1, 0, 1, expects_evaluation=True)
    observed = seen().aggregator(committed=1).ready(0, 1).evaluator().round(1, RoundState.COMMITTED, record=done)
    asked = of_type(settled(job, observed)[1], AskClients)
    sizes = {(item.pod.role, item.pod.index): item.task.question.batch_size for item in asked}
    assert sizes == {(PodRole.CLIENT, 0): 4, (PodRole.CLIENT, 1): 32, (PodRole.EVALUATOR, 0): 32}


@pytest.mark.parametrize("number", [3, 4])
def test_the_group_that_spends_fastest_decides_which_round_is_the_last_of_the_budget(number):
    def after(rounds):
        return spent(0.5, 3, rounds * 6, 1e-5)

    privacy = {"differential": RECORDS["differential"] | {"maxEpsilon": after(4)}}
    job = two_groups({"batchSize": 20}, {"epochs": 3, "batchSize": 50}).rounds(9).evaluated(periodRounds=5)
    job = job.having(privacy=privacy).with_status(privacy=PrivacyStatus(epsilon=after(number - 1)))
    observed = seen().aggregator(committed=number - 1).ready(0, 1, examples=100).evaluator()
    _, step = settled(job.in_round(number, 0, 1), observed)
    assert only(step, OpenRound).spec.expects_evaluation == (number == 4)


def test_the_report_has_the_values_of_each_group():
    document = report(two_groups({"epochs": 2}, {"localSteps": 40}))
    shown = {name: value for name, value in document.settings.items() if name.startswith(("local", "epochs", "batch"))}
    assert shown == {"epochs of slow": 2, "localSteps of fast": 40, "batchSize": 32}
    assert "their own settings for the training in a round: fast (localSteps 40)." in document.methods
