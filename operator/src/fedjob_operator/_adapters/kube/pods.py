"""Create and delete the pods of a job, and the objects that they need.

Pods are created under deterministic names, never changed, and deleted by unique id.

The reconcile loop uses one `KubePods` for each job. A name consists of role, index and ordinal (the number of earlier
pods with these two), so creating a pod again after a crash is harmless.

Answers go into the `PodCache`, together with a mark: the cache's clock before the request. So an answer cannot
overwrite what the watch has reported in the meantime.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Final
from urllib.parse import urlsplit

from fedjob_operator._adapters.kube.admission import sample_pods
from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.data_claims import claim_problem
from fedjob_operator._adapters.kube.documents import (
    CLAIMS,
    DEPLOYMENTS,
    PODS,
    POLICIES,
    SECRETS,
    SERVICES,
    Kind,
    job_of,
    label,
    meta,
    name_of,
    uid_of,
)
from fedjob_operator._adapters.kube.kueue import shape_problem
from fedjob_operator._adapters.kube.limit_ranges import settings_in
from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._adapters.kube.pod_view import pod_uid
from fedjob_operator._adapters.kube.volumes import VolumeRefusedError, Volumes, is_leftover
from fedjob_operator._api.code import has_bundle
from fedjob_operator._api.common_metadata import with_metadata_advice
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.status import has_reached_round_1
from fedjob_operator._api.status_edits import Restart
from fedjob_operator._api.status_models import KeptVolume, Serving
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._api.v1alpha1 import EXTENDED_LABEL, JOB_UID_LABEL, FederatedJob
from fedjob_operator._build.access import (
    PREDICT_SECRET,
    READER_SECRET,
    REGISTRATION_SECRET,
    bundle_secret,
    pod_secret,
    pod_secret_name,
    token_secret,
)
from fedjob_operator._build.claims import aggregator_claim, client_claims
from fedjob_operator._build.common_metadata import ObjectMetadata
from fedjob_operator._build.names import (
    FIRST_POD_LABEL,
    KEY_LABEL,
    MANAGED_BY_LABEL,
    MANAGER,
    SERVER_ROLE,
    service_name,
)
from fedjob_operator._build.network import (
    aggregator_service,
    network_policy,
    origin_policy,
    preparation_policy,
    registration_policy,
    server_policy,
    server_service,
)
from fedjob_operator._build.nodes import first_node_service, nodes_policy, nodes_secret
from fedjob_operator._build.pod_parts import GRACE_SECONDS
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.clients import has_external, needs_evaluator, node_count, pod_name
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodCheck, PodRole, PodView
from fedjob_operator._ports import CallError, NameInUseError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._kubernetes.errors import ApiError, ApiRefusedError

WATCHED: Final = f"{MANAGED_BY_LABEL}={MANAGER},{JOB_UID_LABEL}"
"""Label selector for the pods of all jobs."""


@dataclass(eq=False)
class KubePods:
    """`fedjob_operator._ports.Pods` on the API server."""

    api: KubeClient
    cache: PodCache
    settings: JobSettings
    job_key: str
    """Key from which the job's credentials are derived."""
    failed: Callable[[], None] = lambda: None
    """Called after a request without a usable answer: the cache may be out of date."""

    def __post_init__(self) -> None:
        self.key = self.cache.key
        self._creating = asyncio.Lock()
        self._creating_nodes = asyncio.Lock()
        self._created: set[tuple[Kind, str]] = set()
        """Kind and name of the objects that pods need."""
        self._namespace_settings: JobSettings | None = None
        """The settings under the namespace's LimitRanges, as last read."""
        self._keeps_volumes = False
        self._restart: Restart | None = None
        """The start of the job for which `_created` were created."""
        self._volumes = Volumes(self.api, self.key, self.settings.common_metadata)

    def pods(self) -> tuple[PodView, ...]:
        """Return the pods of the job as last seen."""
        return self.cache.pods()

    async def refresh(self, job: FederatedJob | None) -> None:
        """List the job's pods, since a watch can miss deletions. Create the Service again if it was deleted."""
        mark = self.cache.mark()
        documents = await self.api.list(PODS, self.key.namespace, labels=f"{JOB_UID_LABEL}={self.key.uid}")
        self.cache.replace(documents, mark=mark)
        self.forget()
        if job is not None and documents:
            service = await self.api.get(SERVICES, self.key.namespace, service_name(job))
            if service is None:
                await self._create(job, SERVICES, aggregator_service(job))

    def forget(self) -> None:
        """Let the next pod read the LimitRanges and create the objects that it needs again; both may have changed."""
        self._created.clear()
        self._namespace_settings = None

    async def create(self, job: FederatedJob, action: CreatePod) -> None:
        """Create a pod, or those of a client's nodes, and the objects that they need, unless they exist already."""
        settings = await self._settings_in_namespace()
        nodes = range(node_count(job, action.role, action.index))
        try:
            pods = [build_pod(job, action, settings, node) for node in nodes]
        except ValueError as error:
            raise CallError(str(error), code=Reason.INVALID_POD_TEMPLATE) from error
        for node, pod in enumerate(pods):
            with self._creation_errors(pod):
                await self._create_needed(job, action, pod, node)
        first, *further = pods
        if not further:
            await self._create_pod(job, first)
            return
        with self._creation_errors(first):
            await self._connect_nodes(job, action)
        # The scheduler takes pods in their order, so two clients whose pods alternate could each get half.
        async with self._creating_nodes:
            with self.cache.creating(action.index, action.ordinal):
                first_uid = uid_of(await self._create_pod(job, first))
                for pod in further:
                    pod["metadata"]["labels"][FIRST_POD_LABEL] = first_uid
                    await self._create_pod(job, pod)

    @contextmanager
    def _creation_errors(self, pod: Document) -> Iterator[None]:
        try:
            yield
        except ApiError as error:
            self.failed()
            raise _call_error(f"pod {name_of(pod)} cannot be created", error) from error

    async def _create_pod(self, job: FederatedJob, pod: Document) -> Document:
        mark = self.cache.mark()
        with self._creation_errors(pod):
            created = await self._create(job, PODS, pod, job.status.volume)
        self.cache.answered(created, mark=mark)
        return created

    async def _connect_nodes(self, job: FederatedJob, action: CreatePod) -> None:
        """Create the key and the policy of a client's nodes, and let its Service lead to none of its earlier pods."""
        await self._create(job, SECRETS, nodes_secret(job, self.job_key, action.index))
        if self.settings.network is not None:
            await self._create(job, POLICIES, nodes_policy(job, action.index, self.settings.network))
        wanted = first_node_service(job, action)
        service = await self._create(job, SERVICES, wanted)
        if service["spec"].get("selector") != wanted["spec"]["selector"]:
            service["spec"]["selector"] = wanted["spec"]["selector"]
            await self.api.replace(SERVICES, self.key.namespace, service)

    async def _settings_in_namespace(self) -> JobSettings:
        async with self._creating:  # one request for all pods that are created together
            try:
                if self._namespace_settings is None:
                    self._namespace_settings = await settings_in(self.api, self.key.namespace, self.settings)
            except ApiError as error:
                raise CallError(f"cannot read the LimitRanges of the namespace: {error}") from error
            return self._namespace_settings

    async def _create_needed(self, job: FederatedJob, action: CreatePod, pod: Document, node: int) -> None:
        # With standbys, a volume may be deleted for good: the next pod starts with an empty one.
        is_replica = action.role is PodRole.AGGREGATOR and job.spec.aggregator.replicas > 1
        async with self._creating:
            if self._restart != job.status.restart:
                self._restart = job.status.restart
                self._created.clear()
                self._keeps_volumes = False
            for kind, document in self._needed(job, action, pod, node):
                may_be_deleted = is_replica and kind is CLAIMS
                if may_be_deleted or (kind, name_of(document)) not in self._created:
                    await self._create(job, kind, document, job.status.volume)
                    if kind is CLAIMS:
                        self._volumes.recorded = None  # so that `keep_volumes` records the new claim
                    self._created.add((kind, name_of(document)))

    async def keep_volumes(self, job: FederatedJob) -> None:
        """Prepare the claims to outlive the job."""
        try:
            if not self._volumes.is_kept(job):
                async with self._creating:
                    await self._volumes.keep(job)
                    self._keeps_volumes = True
        except ApiError as error:
            message = f"cannot record the job on its volume claim: {error}"
            raise CallError(message, code=Reason.VOLUME_UNAVAILABLE) from error

    async def serve(self, job: FederatedJob, serving: Serving) -> None:
        """Create or scale the Deployment that serves the job's model."""
        try:
            wanted = server_deployment(job, serving, await self._settings_in_namespace())
        except ValueError as error:
            raise CallError(str(error), code=Reason.INVALID_POD_TEMPLATE) from error
        try:
            await self._create(job, SECRETS, pod_secret(job, self.job_key, SERVER_ROLE, 0))
            await self._create(job, SECRETS, token_secret(job, self.job_key, PREDICT_SECRET))
            if has_bundle(job.spec):
                await self._create(job, SECRETS, bundle_secret(job, self.job_key))
            if self.settings.network is not None:
                await self._create(job, POLICIES, server_policy(job))
            await self._create(job, SERVICES, server_service(job, serving), job.status.volume)
            existing = await self._create(job, DEPLOYMENTS, wanted, job.status.volume)
            spec = as_object(existing.get("spec"))
            template = as_object(spec.get("template"))
            has_other_key = label(template, KEY_LABEL) != (job.status.key_id or "")
            has_other_model = label(template, EXTENDED_LABEL) != label(wanted["spec"]["template"], EXTENDED_LABEL)
            images = {item["spec"]["containers"][0]["image"] for item in (template, wanted["spec"]["template"])}
            if has_other_key or has_other_model or len(images) > 1:  # the aggregator refuses another release
                template = wanted["spec"]["template"]
            common = ObjectMetadata.of_job(job, self.settings)
            template = common.renewed_in(template, wanted["spec"]["template"])
            changed = common.renewed_in(existing, wanted)
            changed["spec"] = {**spec, "replicas": serving.replicas, "template": template}
            if changed != existing:
                await self.api.replace(DEPLOYMENTS, self.key.namespace, changed)
        except ApiError as error:
            raise _call_error(f"cannot create the model servers of job {job.metadata.name}", error) from error

    async def delete(self, action: DeletePod) -> None:
        """Delete exactly this pod, or these pods of a client, unless they are gone already."""
        for pod in action.pod.parts:
            await self._delete(pod)

    async def _delete(self, pod: PodView) -> None:
        uid = pod_uid(pod.incarnation)
        name = pod_name(self.key.name, pod.role, pod.index, pod.ordinal, pod.node)
        mark = self.cache.mark()
        try:
            remaining_pod = await self.api.delete(PODS, self.key.namespace, name, uid=uid, grace_seconds=GRACE_SECONDS)
        except ApiError as error:
            self.failed()
            raise CallError(f"pod {name} cannot be deleted: {error}") from error
        if remaining_pod is None:
            self.cache.remove(uid)
        elif meta(remaining_pod).get("deletionTimestamp"):
            self.cache.answered(remaining_pod, mark=mark)

    async def check(self, job: FederatedJob) -> PodCheck:
        """Validate one pod of each kind with a dry run. Then take the volume that a new job continues."""
        self._namespace_settings = None
        settings = await self._settings_in_namespace()
        dry_runs = [
            self._dry_run(job, where, action, settings)
            for where, action in sample_pods(job, has_evaluator=needs_evaluator(job))
        ]
        problem = next(filter(None, await asyncio.gather(*dry_runs)), None)
        problem = problem or await shape_problem(self.api, job, settings)
        check = PodCheck(generation=job.metadata.generation, problem=problem[:MAX_MESSAGE] if problem else None)
        if not problem and (unusable := await self._claim_problem(job)):
            return replace(check, problem=unusable[:MAX_MESSAGE], reason=Reason.DATA_CLAIM_UNUSABLE)
        is_new = not job.status.volume and not job.status.start_time
        if problem or not is_new:
            return check
        try:
            return replace(check, record=await self._volumes.take(job))
        except VolumeRefusedError as error:
            return replace(check, problem=str(error)[:MAX_MESSAGE], reason=error.reason)
        except ApiError as error:
            raise CallError(f"cannot look for a kept volume: {error}", code=Reason.VOLUME_UNAVAILABLE) from error

    async def _claim_problem(self, job: FederatedJob) -> str | None:
        try:
            return await claim_problem(self.api, job)
        except ApiError as error:
            raise CallError(f"cannot read the claims of the data: {error}", code=Reason.VOLUME_UNAVAILABLE) from error

    async def _dry_run(self, job: FederatedJob, where: str, action: CreatePod, settings: JobSettings) -> str | None:
        try:
            pod = build_pod(job, action, settings)
            pod = ObjectMetadata.of_job(job, settings).added_to(pod)
            await self.api.create(PODS, self.key.namespace, pod, dry_run=True)
        except ValueError as error:
            return f"{where}: {error}"
        except ApiRefusedError as error:
            # The pod is valid if one of that name exists, the quota is exhausted, or the namespace is being deleted.
            is_valid = error.is_conflict or error.is_over_quota or _is_namespace_deleted(error)
            return None if is_valid else with_metadata_advice(f"{where}: {error}")
        except ApiError as error:
            raise CallError(f"{where} cannot be checked: {error}") from error
        return None

    def _needed(self, job: FederatedJob, action: CreatePod, pod: Document, node: int) -> list[tuple[Kind, Document]]:
        """Return the objects that a pod needs."""
        documents: list[tuple[Kind, Document]] = []
        if has_bundle(job.spec):
            documents.append((SECRETS, bundle_secret(job, self.job_key)))
        if action.role is PodRole.CODE:  # the other objects depend on a spec that may still change
            policies = [preparation_policy(job, self.settings.network)] if self.settings.network else []
            return documents + [(POLICIES, policy) for policy in policies]
        documents.append((SERVICES, aggregator_service(job)))
        # Build the Secret only if needed, since it may have thousands of keys.
        if (SECRETS, pod_secret_name(job, action.role, action.index)) not in self._created:
            documents.append((SECRETS, pod_secret(job, self.job_key, action.role, action.index)))
        if self.settings.network is not None:
            documents.append((POLICIES, network_policy(job, self.settings.network)))
            if job.status.origin is not None:
                documents.append((POLICIES, origin_policy(job, job.status.origin)))
            if has_external(job):
                documents.append((POLICIES, registration_policy(job)))
        is_aggregator = action.role is PodRole.AGGREGATOR
        if is_aggregator:
            documents.append((SECRETS, token_secret(job, self.job_key, READER_SECRET)))
            if has_external(job) and not federation_of(job.spec):
                documents.append((SECRETS, token_secret(job, self.job_key, REGISTRATION_SECRET)))
        has_rounds = self._keeps_volumes or has_reached_round_1(job.status)
        claim = aggregator_claim(job, action.index, has_rounds=has_rounds) if is_aggregator else None
        if claim is not None and not is_finished(job.status):  # a new, empty volume is of no use to a finished job
            documents.append((CLAIMS, claim))
        if action.role is PodRole.CLIENT:
            sources = (as_object(volume.get("persistentVolumeClaim")) for volume in entries(pod["spec"].get("volumes")))
            used = [source.get("claimName") for source in sources]
            claims = client_claims(job, action.index, node, has_rounds=has_rounds)
            documents += [(CLAIMS, claim) for claim in claims.values() if name_of(claim) in used]
        return documents

    async def _create(
        self, job: FederatedJob, kind: Kind, document: Document, kept: KeptVolume | None = None
    ) -> Document:
        """Create an object, or return the existing one if this job may use it.

        ``kept`` is the volume of an earlier job that this one continues. Then a claim without a job may be used, and
        other objects that the earlier job has left are deleted.
        """
        document = ObjectMetadata.of_job(job, self.settings).added_to(document)
        try:
            return await self.api.create(kind, self.key.namespace, document)
        except ApiRefusedError as error:
            if error.reason != "AlreadyExists":
                raise
        name = name_of(document)
        if kind is SECRETS:
            return document  # its name contains the job's unique id, and there is no permission to read it
        existing = await self.api.get(kind, self.key.namespace, name)
        may_adopt = kept is not None and kind is CLAIMS
        is_adopted = may_adopt and existing is not None and job_of(existing) is None
        if existing is not None and (self._is_ours(existing) or is_adopted):
            if kind is POLICIES and job.status.restart:  # it may follow the spec before the correction
                return await self.api.replace(kind, self.key.namespace, {**existing, "spec": document["spec"]})
            if kind is CLAIMS and meta(existing).get("deletionTimestamp"):
                raise CallError(f"the volume claim {name} is still being deleted; trying again")
            return existing
        owner = job_of(existing) if existing else self.key  # if it has just gone, the next try will succeed
        if kept and existing and is_leftover(existing, self.key.name):
            await self.api.delete(kind, self.key.namespace, name, uid=uid_of(existing))
        elif owner is None or owner.name != self.key.name:
            raise CallError(f"{kind.plural}/{name} belongs to another owner: delete it, or rename the job")
        raise NameInUseError(
            f"{kind.plural}/{name} of the previous job of this name is still being deleted; trying again"
        )

    def _is_ours(self, document: Document) -> bool:
        # A claim may have no owner, so that it outlives its job.
        has_owner = bool(meta(document).get("ownerReferences"))
        return job_of(document) == self.key or (not has_owner and label(document, JOB_UID_LABEL) == self.key.uid)


def _is_namespace_deleted(error: ApiRefusedError) -> bool:
    """Return whether the namespace is being deleted, and the job with it."""
    return error.status == 403 and "because it is being terminated" in str(error)


def _call_error(what: str, error: ApiError) -> CallError:
    code: str | None = None
    if isinstance(error, ApiRefusedError):
        if error.is_over_quota:
            code = Reason.QUOTA_EXCEEDED
        elif error.status in (400, 403, 422) and not _is_namespace_deleted(error):
            code = Reason.POD_REFUSED
    return CallError(with_metadata_advice(f"{what}: {error}"), code=code)


def through_api_server(server: str, cache: PodCache, url: str) -> str:
    """Map the URL of a pod to the API server's proxy for this pod.

    Only the operator's own calls use the proxy; tasks contain the pods' URLs. The proxy forwards the header with the
    credential, and removes our ``Authorization``. It encrypts the way to the pod, but verifies no certificate.
    """
    parts = urlsplit(url)
    key = cache.key
    pod = next((pod for pod in cache.pods() if pod.url == f"{parts.scheme}://{parts.netloc}"), None)
    if pod is None:
        raise CallError(f"{url}: there is no ready pod at this address")
    name = pod_name(key.name, pod.role, pod.index, pod.ordinal)
    query = f"?{parts.query}" if parts.query else ""
    return f"{server}/api/v1/namespaces/{key.namespace}/pods/https:{name}:{parts.port}/proxy{parts.path}{query}"
