"""Move a job whose images speak another protocol to this operator's images, or hold it if that would lose something.

The pods are replaced as after a crash. A job that is held keeps its pods and its status, so the operator of its own
release can take it back. ``fedjob doctor`` asks the same rules before an upgrade.
"""

from typing import Final

from fedjob_operator._api.accepted_spec import spec_record
from fedjob_operator._api.migration import migrate
from fedjob_operator._api.resolve import federation_of, is_secure, runs_own_code
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus, has_opened_round_1, training_end
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.lifecycle.images import images_of
from fedjob_operator._core.scheduling.pods import release_pods, remaining_pods
from fedjob_operator._core.scheduling.startup import begin_startup, without_attempt
from fedjob_operator._core.state.clients import has_external
from fedjob_operator._core.state.conditions import describe, failed, is_finished, is_suspended, judged, without_pods
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.rules import has_image, unsupported_on_cluster
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import PROTOCOL_VERSION, __version__
from fedjob_protocol._kubernetes.pods.gpus import gpus_of
from fedjob_protocol.config import Device

_GO_BACK: Final = "suspend the jobs that have moved, run `helm rollback`, {}, and upgrade again"
_STATE_IN_POD: Final = frozenset({"StateNotKept", "StateNotStorable"})
"""The warnings by which releases of protocol 1 say that a client's state would end with its pod."""
_ON_CPU: Final = "requested a GPU but computing on the CPU"
"""The start of the message of the condition GpusUsed by which they say so."""
_CHOOSE_DEVICE: Final = "suspend it, set `device: CPU` or `device: GPU` in each group with GPUs, and resume"


def follow_upgrade(context: Context) -> Step | None:
    """Return the step that moves or holds a job of another release; ``None`` for a job of this one."""
    job = context.job
    platform = context.platform
    before = job.status.images
    if (
        platform.images is None
        or before is None
        or not needs_move(job)
        or has_aggregator(job, platform.images.aggregator)
    ):
        return None
    has_pods = bool(remaining_pods(context))
    if (held := why_held(job)) and not (job.spec.suspend and has_pods):
        return Step(status=describe(job, judged(context, Reason.OTHER_RELEASE, held)))
    if has_pods:
        return Step(status=job.status, actions=release_pods(context))
    names = [name for name in before.model_dump().values() if isinstance(name, str)]
    earlier = tuple(sorted({*(before.earlier or ()), *names}))
    images = images_of(job.spec, platform.images, platform.jobs).model_copy(update={"earlier": earlier})
    record = job.status.accepted_spec and spec_record(_migrated(job))
    status = job.status.model_copy(update={"images": images, "accepted_spec": record, "keeps_sealed_updates": None})
    return Step(status=status if is_finished(status) else describe(job, _restarted(context, status)))


def _restarted(context: Context, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status of an unfinished job that has just got its new images."""
    if refusal := why_refused(context.job):  # the job fails, so that it serves its models without training
        return failed(context, status, Reason.INVALID_SPEC, refusal).status
    if is_suspended(status):
        return status
    status = without_pods(context, status, Reason.STARTING, f"the pods are replaced with those of fedjob {__version__}")
    status = without_attempt(status).model_copy(update={"released_at": context.now})
    return begin_startup(context, status).status if status.start_time is None else status


def needs_move(job: FederatedJob) -> bool:
    """Return whether this release cannot call the programs in a job's images."""
    return job.status.images is not None and job.status.images.protocol != PROTOCOL_VERSION


def has_aggregator(job: FederatedJob, image: str | None) -> bool:
    """Return whether a job has this image. Then it is of that release, even if an outdated CRD drops its protocol."""
    return job.status.images is not None and job.status.images.aggregator == image


def is_to_be_moved(job: FederatedJob) -> bool:
    """Return whether a job of another release still has to train."""
    return needs_move(job) and not is_finished(job.status) and training_end(job.status) is None


def why_held(job: FederatedJob) -> str | None:
    """Return why a job cannot be moved as it is, and the step that loses nothing; ``None`` if it can."""
    if not is_to_be_moved(job):
        return None
    start = f"fedjob {__version__} has to replace the pods of this job, which another release began"
    if _is_sealed(job.status):
        step = _GO_BACK.format("let this round end, suspend the job")
        return f"{start}, but its masked sum is sealed, and new pods may compute other inputs; {step}"
    if _may_lose_state(job):
        return f"{start}, but its clients' state may be only in those; {_GO_BACK.format('let the job finish')}"
    if _has_own_image(job):
        return f"{start}, but it has an image of its own; rebuild that, suspend the job, set the new image, and resume"
    if _would_change_device(job):
        return f"{start}, but it holds GPUs and has trained on the CPU; {_CHOOSE_DEVICE}"
    return None


def step_before_upgrade(job: FederatedJob) -> str | None:
    """Return what to do about a job while its own release still runs it; ``None`` if it will simply move."""
    if not is_to_be_moved(job):
        return None
    if refusal := why_refused(job):
        return f"let it finish, since fedjob {__version__} refuses it: {refusal}"
    if _may_lose_state(job):
        return "let it finish, since its clients' state may be only in their pods"
    if _has_own_image(job):
        return f"suspend it, and set an image with fedjob {__version__} before you resume it"
    if _would_change_device(job):
        return f"it holds GPUs and has trained on the CPU; {_CHOOSE_DEVICE}"
    if _has_plain_members(job):
        return "let it finish, or afterwards give its external clients and its gateway the job's ca.crt, for HTTPS"
    if job.spec.suspend:
        return "resume it until its sealed round has ended, and suspend it again" if _is_sealed(job.status) else None
    return "suspend it, since a masked sum cannot be moved while it is sealed" if is_secure(job.spec) else None


def why_refused(job: FederatedJob) -> str | None:
    """Return the refusal that a new job with this spec would get."""
    spec = _migrated(job)
    return shortened(spec_problems(spec) or unsupported_on_cluster(spec), 3, "; ") or None


def _migrated(job: FederatedJob) -> FederatedJobSpec:
    return job.spec if job.status.accepted_by else migrate(job.spec)


def _is_sealed(status: FederatedJobStatus) -> bool:
    stored = status.secure_sum
    current = status.current_round
    return bool(stored and current and stored.round == current.number and (stored.seal or stored.others))


def _has_protocol_1(job: FederatedJob) -> bool:
    """Return whether a job may lack what later ones all have: TLS, and a volume for each client's state."""
    return job.status.images is not None and job.status.images.protocol == 1


def _may_lose_state(job: FederatedJob) -> bool:
    """Return whether a pod may have the only copy of a client's state. Suspending the job loses that copy."""
    spec = job.spec
    status = job.status
    if spec.suspend or not has_opened_round_1(status) or not _has_protocol_1(job):
        return False
    if any(warning.reason in _STATE_IN_POD for warning in status.warnings or ()):
        return True
    # Clients announce such state with their first update, unless noise has to hide what depends on their data.
    has_heard = status.rounds.committed > 0 and not (spec.privacy and spec.privacy.differential)
    has_claims = spec.client_state is not None and spec.client_state.persistent
    may_keep = any(runs_own_code(spec, group) and not group.stateless for group in spec.client_groups)
    return may_keep and not has_heard and not has_claims


def _has_plain_members(job: FederatedJob) -> bool:
    """Return whether clients outside a federation reach the aggregator without TLS, which its new pod demands."""
    privacy = job.spec.privacy
    has_tls = privacy is not None and (privacy.tls or privacy.hides_clients)
    return _has_protocol_1(job) and has_external(job) and not federation_of(job.spec) and not has_tls


def _would_change_device(job: FederatedJob) -> bool:
    """Return whether clients have trained on the CPU whose new pods would have to use their GPUs."""
    used = job.status.condition(ConditionType.GPUS_USED)
    if used is None or not used.message.startswith(_ON_CPU) or job.status.rounds.committed < 1:
        return False
    with_gpus = (group for group in job.spec.client_groups if group.gpus or gpus_of(group.template))
    return any(group.device is Device.AUTO for group in with_gpus)


def _has_own_image(job: FederatedJob) -> bool:
    """Return whether an image has to be set anew, which only a suspended job allows."""
    spec = job.spec
    in_clients = any(group.image or has_image(group.template, "client") for group in spec.client_groups)
    in_others = has_image(spec.evaluation.template, "client") or has_image(spec.aggregator.template, "aggregator")
    return not spec.suspend and (in_clients or in_others)
