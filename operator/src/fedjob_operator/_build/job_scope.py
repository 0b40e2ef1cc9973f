"""Build the scope of a job: all that it may ask of the sites of its federation, which approve its digest.

Stored and wire fields call the scope ``analysis``. It follows from the spec and from the pins: the number of rounds,
the digests of the code and the initial model, and the sites' GPUs and image. The reconcile loop builds it whenever one
of them changes, and the sites then have to approve it again.
"""

from functools import partial
from typing import NamedTuple

from fedjob_operator._api import resolve
from fedjob_operator._api.code import site_code
from fedjob_operator._api.types import ConditionType, EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.clients import client_indices
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.state.sites import changed_sites, site_indices
from fedjob_operator._core.steps.tasks import training_config
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._kubernetes.pods.needs import Needs


class Pins(NamedTuple):
    """The parts of a scope that can change in an accepted job."""

    rounds: int
    code: str | None
    init_from: str | None
    gpus: int | None = None
    image: str | None = None
    resources: Needs | None = None


def pins_of(job: FederatedJob, code: str | None = None, init_from: str | None = None) -> Pins | None:
    """Return the pins of a job, given the digests of local files; ``None`` while some are unknown."""
    spec = job.spec
    status = job.status
    federation = job.status.federation
    group = resolve.federation_group(job.spec)
    is_accepted = bool(status.layout)
    if federation is None or group is None or not is_accepted or changed_sites(job):
        return None
    # Fewer rounds than the approved ones need no new approval. Nor does an edit of a job that is complete.
    wanted_rounds = 0 if status.holds(ConditionType.COMPLETE) else spec.rounds
    rounds = max(wanted_rounds, federation.approved_rounds or 0)
    pins = partial(Pins, rounds, gpus=group.gpus or None, image=group.image, resources=group.resources)
    if is_finished(status):  # the results belong to what was approved, whatever the files are now
        return pins(federation.code, federation.init_from)
    is_on_cluster = status.images is not None
    if is_on_cluster and site_code(spec):
        # While the bundle is made anew, as after an upgrade, the announced one keeps the job's lease.
        code = (status.code and status.code.digest) or federation.code
        if code is None:
            return None
    has_model = status.volume is not None or status.model is not None
    if spec.model.init_from is None or has_model:  # no initial model remains to be read
        return pins(code, federation.init_from)
    if status.origin:  # the checkpoint of another job
        init_from = status.origin.digest
    return pins(code, init_from) if init_from else None


def analysis_of(job: FederatedJob, pins: Pins) -> JobScope:
    """Return all that a job may ask of its sites.

    Raises:
        ValueError, LookupError: The spec is invalid.
    """
    spec = job.spec
    sites = site_indices(job)
    first_index = min(sites.values())
    schedule = resolve.schedule_of(spec.training.learning_rate_schedule)
    # A schedule rounds its rates, so that of round 1 may be above the spec's.
    highest_rate = max(resolve.learning_rate(spec, 1), spec.training.learning_rate)
    training = training_config(job, round_number=1, index=first_index)
    evaluates = EvaluationMode.CLIENTS in resolve.evaluation_modes(spec)
    return JobScope(
        config=client_config(job, role=PodRole.CLIENT, index=first_index),
        sites=tuple(sites),
        min_sites=resolve.min_sites(spec),
        is_sampled=resolve.min_reports(spec) < resolve.num_clients(spec),
        other_clients=len(client_indices(job.status.layout)) - len(sites),
        training=training.model_copy(
            update={"seed": 0, "job_seed": 0, "learning_rate": highest_rate, "rate_factor": 1.0}
        ),
        # A job with an objective halves its learning rate if the training diverges.
        lowers_learning_rate=spec.objective is not None or not isinstance(schedule, resolve.ConstantSchedule),
        strategy=resolve.algorithm_name(spec),
        weighting=resolve.update_weighting(spec),
        evaluates=evaluates,
        evaluates_initial_model=evaluates and pins.rounds > 0 and resolve.evaluates_initial_model(spec),
        **pins._asdict(),
    )
