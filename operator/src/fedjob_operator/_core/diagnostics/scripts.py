"""Find a model that a job's scripts have never changed."""

from typing import Final

from fedjob_operator._api.resolve import has_flower_app, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_protocol._messages.trial import UNCHANGED_REMEDY
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol.aggregator_api import Notice, RoundRecord

UNTRAINED: Final = (
    "every update was all zeros, so the model is unchanged; "
    f"a trainer has to return its change; in a script, {UNCHANGED_REMEDY}"
)


def must_train(spec: FederatedJobSpec) -> bool:
    """Return whether a job has no use unless it changes the model.

    Others may leave it alone: to evaluate a given model, to train only personal layers, or with a user's algorithm.
    """
    has_other_use = spec.model.init_from or spec.model.exclude or spec.strategy.name not in STRATEGIES
    return traits(spec).trains and not has_other_use and not has_flower_app(spec)


def is_untrained(spec: FederatedJobSpec, before: FederatedJobStatus, record: RoundRecord) -> bool:
    """Return whether a job that `must_train` has had only updates of zeros, up to this round."""
    if not record.round or not must_train(spec):
        return False
    if record.round > 1 and not ends_untrained(before):
        return False
    trainings = [update for update in record.contributors if update.examples]
    are_zero = [Notice.ZERO_UPDATE in (update.notices or ()) for update in trainings]
    return record.is_zero_total or (bool(are_zero) and all(are_zero))


def ends_untrained(status: FederatedJobStatus) -> bool:
    """Return whether the last committed round `is_untrained`."""
    return bool(status.recent_rounds and status.recent_rounds[-1].is_untrained)
