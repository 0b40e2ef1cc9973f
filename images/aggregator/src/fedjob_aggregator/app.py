"""Create the service and the HTTP application."""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Final

from fedjob_aggregator.aggregation.accumulator import KernelChoice
from fedjob_aggregator.follower import Follower, ReplicaStore, open_replica
from fedjob_aggregator.http.access import Access
from fedjob_aggregator.http.clients import clients_routes, member_routes
from fedjob_aggregator.http.status_page import health_routes, page_routes, training_routes
from fedjob_aggregator.http.v1 import v1_routes
from fedjob_aggregator.metrics import MetricsRecorder
from fedjob_aggregator.registrations import DEFAULT_MAX_CLIENTS, DEFAULT_MAX_PER_HOST, Group, Registrations, open_group
from fedjob_aggregator.replica import Replica
from fedjob_aggregator.service import Service
from fedjob_aggregator.sessions import TrainingDesk
from fedjob_aggregator.storage.checkpoints import CheckpointStore
from fedjob_aggregator.storage.disk import StagingArea
from fedjob_aggregator.uploads import UploadReceiver
from fedjob_aggregator.writer import Writer
from fedjob_protocol.credentials import AGGREGATOR, credential
from fedjob_protocol.http_application import Application

DEFAULT_MAX_UPLOADS: Final = 64
DEFAULT_IDLE_SECONDS: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Settings of one aggregator process. The options of the command with these names describe them."""

    folder: Path
    job_uid: str | None = None
    replica: str | None = None
    token: str | None = field(default=None, repr=False)
    """Credential of the operator in the header ``Fedjob-Token``; ``None``: no request needs a credential."""
    key: str | None = field(default=None, repr=False)
    """Key of the credentials of clients, readers and standbys."""
    staging_bytes: int | None = None
    max_uploads: int = DEFAULT_MAX_UPLOADS
    idle_seconds: float = DEFAULT_IDLE_SECONDS
    groups: tuple[Group, ...] = field(default_factory=lambda: (open_group(),))
    """Clients that may register."""
    max_clients: int = DEFAULT_MAX_CLIENTS
    max_clients_per_host: int = DEFAULT_MAX_PER_HOST
    sessions: bool = False
    members_folder: Path | None = None
    session_clients: int = 1
    session_places: int = 0
    tls_cert: Path | None = None
    tls_key: Path | None = None


def create_service(
    settings: Settings, *, boot_id: str, wall_clock: Callable[[], datetime], metrics: MetricsRecorder | None = None
) -> Service:
    """Open the folder and create the service. Blocks while checkpoints are verified.

    Raises:
        FolderError: The folder cannot be used.
    """
    kernels, name = KernelChoice(), settings.replica
    open_folder = CheckpointStore if name is None else open_replica
    store = open_folder(settings.folder, job_uid=settings.job_uid)
    writer = Writer(store, kernels, wall_clock=wall_clock)
    key, replica = settings.key, None
    members_folder = settings.members_folder or settings.folder
    registrations = Registrations(
        members_folder,
        settings.groups,
        key=key,
        wall_clock=wall_clock,
        max_clients=settings.max_clients,
        max_per_host=settings.max_clients_per_host,
    )
    if name is not None and isinstance(store, ReplicaStore):
        token = None if key is None else credential(key, AGGREGATOR)
        follower = Follower(store, writer, registrations, name=name, token=token)
        replica = Replica(store, follower, name=name, boot_id=boot_id)
    area = StagingArea(store.staging_folder, settings.staging_bytes)
    return Service(
        store,
        writer,
        UploadReceiver(area, kernels, max_uploads=settings.max_uploads, idle_seconds=settings.idle_seconds),
        boot_id=boot_id,
        wall_clock=wall_clock,
        registrations=registrations,
        metrics=metrics or MetricsRecorder(),
        replica=replica,
    )


def create_app(settings: Settings, service: Service) -> Application:
    """Create the HTTP application of a service."""
    desk = None
    if settings.sessions:
        desk = TrainingDesk(
            service.registrations, least_clients=settings.session_clients, places=settings.session_places
        )
    is_for_people = settings.token is None or settings.sessions
    routers = [  # those with the most requests first
        *([member_routes(service, desk)] if settings.groups else []),
        v1_routes(service),
        clients_routes(service),
        health_routes(service),
        *([page_routes(service, desk)] if is_for_people else []),
        *([] if desk is None else [training_routes(desk)]),
    ]
    access = Access(settings.token, settings.key, service.registrations.index_of)
    return Application("FederatedJob aggregator", routers, access.check, is_documented=is_for_people)
