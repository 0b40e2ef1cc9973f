"""The settings of a site that trains each job in a pod of its own.

The chart ``fedjob-site`` writes them to a file, which `PODS_VARIABLE` names. They are apart from the policy, since the
cluster's administrator sets them, while the policy belongs to the steward of the data.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from pydantic import Field, ValidationError

from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.validation_errors import describe
from fedjob_protocol._kubernetes.objects import Document, as_object, entries
from fedjob_protocol._kubernetes.pods.gpus import GPU_RESOURCE, RESOURCES_PER_GPU, GpuSupply, is_gpu
from fedjob_protocol.wire import FreeForm, Message

PODS_VARIABLE: Final = "FEDJOB_PODS"


class PodSettings(Message):
    """How a site runs its training pods, and what jobs may ask of them."""

    image: str
    """The image for jobs that name none."""
    fake_gpu_image: str | None = None
    """The image of jobs with ``gpus`` and ``device: CPU``; by default `image`."""
    images: tuple[str, ...] = ()
    """The images that jobs may name: a repository, one digest of it, or a prefix that ends with ``/``."""
    max_gpus: int = Field(default=0, ge=0)
    """The most GPUs of all pods together."""
    max_nodes: int = Field(default=1, ge=1)
    """The most pods of one job."""
    multi_node_jobs: int = Field(default=1, ge=1)
    """The jobs that can have several pods at the same time. The chart has a NetworkPolicy for each."""
    gpu_resources: FreeForm = Field(default=RESOURCES_PER_GPU)
    """``requests`` and ``limits`` for each GPU of a pod."""
    gpu_claim_template: str | None = None
    """A ResourceClaimTemplate for one GPU, if the site provides them by dynamic resource allocation."""
    idle_seconds: float | None = Field(default=None, ge=0)
    """The time without work after which a pod is deleted until the site's next turn; ``None`` keeps it."""
    template: FreeForm = Field(default={})
    """The template of the pods, with at most one container. Its limits are the most that a job may ask for."""
    only_for: Mapping[str, tuple[str, ...]] = Field(default={})
    """For some volumes of the template, the data sets whose jobs get them. All jobs get the other volumes."""
    queue: str | None = None
    """The LocalQueue of Kueue that admits the pods."""
    agent_image: str | None = None
    """The image of the probe, which looks for ways out of a pod; by default `image`."""
    waives_isolation: bool = False
    """True if pods start without the probe."""
    state_claim: str | None = None
    """The claim with the agent's keys and records, which no training pod may mount."""
    service_account: Path = Path("/var/run/secrets/kubernetes.io/serviceaccount")
    """The folder with the agent's ``token``, ``ca.crt`` and ``namespace``."""

    @property
    def container(self) -> Document:
        """The container of the template."""
        containers = entries(as_object(self.template.get("spec")).get("containers"))
        return containers[0] if containers else {}

    @property
    def limits(self) -> Document:
        """The most of each resource that the pods of one job may have together."""
        return as_object(as_object(self.container.get("resources")).get("limits"))

    @property
    def gpu_supply(self) -> GpuSupply:
        """The source of a pod's GPUs. A GPU among the `limits` names their resource."""
        name = next(filter(is_gpu, self.limits), GPU_RESOURCE)
        return GpuSupply(resource_name=name, claim_template=self.gpu_claim_template, resources=self.gpu_resources)


def read_pod_settings(environment: Mapping[str, str]) -> PodSettings | None:
    """Return the settings; ``None`` at a site without pods. Raises `SettingsError`."""
    file = environment.get(PODS_VARIABLE)
    if not file:
        return None
    try:
        return PodSettings.model_validate_json(Path(file).read_bytes())
    except OSError as error:
        raise SettingsError(f"{PODS_VARIABLE}: {file} cannot be read: {error.strerror}") from error
    except ValidationError as error:
        raise SettingsError(f"{PODS_VARIABLE}: {file}: {describe(error, PodSettings)}") from None
