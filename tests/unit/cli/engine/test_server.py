"""Sessions of `fedjob server` as jobs, built from the request and the previous session."""

from pathlib import Path

import pytest

from fedjob._engine.sessions import session_job, session_summary
from fedjob_operator._api.status_models import Metric
from fedjob_operator._api.types import Phase
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_protocol._messages.registration import TrainingRequest
from tests.support.builders import a_job, at

SERVED = a_job().having(
    clientGroups=[{"name": "clients", "external": {}}],
    training={"epochs": 1, "batchSize": 32, "learningRate": 0.1},
    rounds=3,
)
NOTHING = TrainingRequest()


def session(request=NOTHING, *, job=SERVED, places=3, model=None):
    made = session_job(job.build(), request, places=places, model=model)
    assert spec_problems(made.spec) == []
    return made


def test_the_first_session_starts_from_scratch_and_the_next_from_a_model():
    first, second = session(), session(TrainingRequest(rounds=2), model=Path("/served/model"))
    assert (first.spec.rounds, first.spec.model.init_from) == (3, None)
    assert first.spec.client_groups[0].external.min_clients == 3
    assert (second.spec.rounds, second.spec.model.init_from.file) == (2, "/served/model")


def test_a_request_overrides_only_the_given_spec_fields():
    request = TrainingRequest(learning_rate=0.01, epochs=5, num_train_samples=100, num_validation_samples=20)
    spec = session(request).spec
    assert (spec.training.learning_rate, spec.training.epochs, spec.training.batch_size) == (0.01, 5, 32)
    assert (spec.data.name, spec.data.max_train_samples, spec.data.max_test_samples) == ("digits", 300, 20)


@pytest.mark.parametrize(
    ("policy", "places", "chosen"),
    [
        ({}, 3, (None, 0)),
        ({"clientsPerRound": 10, "overSelect": 2}, 3, (3, 0)),
        ({"clientsPerRound": 10, "overSelect": 2}, 11, (10, 1)),
        ({"clientsPerRound": "50%", "overSelect": 2}, 4, ("50%", 2)),
        ({"clientsPerRound": 2, "overSelect": "50%"}, 5, (2, 1)),
        ({"overSelect": 4}, 5, (None, 0)),
        ({"clientsPerRound": 2, "minReports": 3}, 5, (2, 0)),
    ],
)
def test_a_session_requires_no_more_clients_than_it_has_slots(policy, places, chosen):
    made = session(job=SERVED.policy(**policy), places=places).spec.round_policy
    assert (made.clients_per_round, made.over_select) == chosen


def test_the_history_lists_the_changes_of_a_session():
    job = session(job=SERVED.evaluated().objective(), model=Path("/served/model"))
    begun = session_summary(2, job, 0.5)
    assert (begun.rounds, begun.state, begun.metric, begun.ended) == (0, "Running", "accuracy", None)
    update = {
        "phase": Phase.COMPLETE,
        "rounds": job.status.rounds.model_copy(update={"committed": 3}),
        "metrics": (Metric(name="accuracy", value=0.75),),
        "completion_time": at(9),
    }
    done = session_summary(2, job.model_copy(update={"status": job.status.model_copy(update=update)}), 0.5)
    assert (done.rounds, done.before, done.after, done.state, done.ended) == (3, 0.5, 0.75, "Complete", at(9))
