"""Create the service and the HTTP application.

The command calls both functions at the start. The service holds the rounds of one job and its folder; the application
adds the routes and the checks of credentials.

A replica is one of several aggregators of a job, whose follower copies the leader's rounds. With ``sessions``, a desk
takes requests to start a training.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter
from cyclopts.types import Directory, ExistingFile, PositiveFloat

from fedjob_aggregator._aggregation.accumulator import KernelChoice
from fedjob_aggregator._aggregation.own_class import import_own_class
from fedjob_aggregator._http.access import Access
from fedjob_aggregator._http.bundles import bundle_routes
from fedjob_aggregator._http.clients import clients_routes, member_routes
from fedjob_aggregator._http.queries import query_routes
from fedjob_aggregator._http.status_page import health_routes, page_routes, refused_page, roster_routes, training_routes
from fedjob_aggregator._http.transfers import ProgressReader
from fedjob_aggregator._http.v1 import v1_routes
from fedjob_aggregator._members.groups import DEFAULT_MAX_CLIENTS, Group, open_group
from fedjob_aggregator._members.registry import DEFAULT_MAX_PER_HOST, REGISTERED_FILE, Registrations
from fedjob_aggregator._metrics import MetricsRecorder
from fedjob_aggregator._replication.follower import Follower, ReplicaStore, open_replica
from fedjob_aggregator._replication.replica import Replica
from fedjob_aggregator._service.leadership import Service
from fedjob_aggregator._sessions import TrainingDesk
from fedjob_aggregator._storage.checkpoints import CheckpointStore
from fedjob_aggregator._storage.staging import StagingArea
from fedjob_aggregator._uploads.reception import UploadReceiver
from fedjob_aggregator._writer import Writer
from fedjob_protocol._codes.routes import AGGREGATOR_PORT
from fedjob_protocol._http.application import Application
from fedjob_protocol._privacy.credentials import AGGREGATOR, credential
from fedjob_protocol._runtime.options import NO_OPTION, Port, ServerSettings, between
from fedjob_protocol._user_code.preparation import store_in


@dataclass(frozen=True, kw_only=True)
class Settings(ServerSettings):
    """Settings of one aggregator process."""

    port: Port = AGGREGATOR_PORT
    """TCP port; 0 picks a free one."""
    folder: Annotated[Directory, Parameter(name="--dir")] = Path("aggregator-data")
    """Folder for checkpoints, manifest and round log; created if it does not exist."""
    job_uid: str | None = None
    """Unique id of the job that owns the folder. [default: the first job that opens a round]"""
    restart: Annotated[int, between(0)] = 0
    """Number of the job's corrections. A folder with a lower one loses its initial model."""
    replica: str | None = None
    """Name of this aggregator, if the job has several. [default: none]"""
    staging_bytes: Annotated[int | None, between(0)] = None
    """Memory for uploads in progress, in bytes. Uploads that do not fit are buffered on disk. [default: one or two
    updates, at least 64 MiB]"""
    max_uploads: Annotated[int, between(1)] = 64
    """Maximum number of concurrent uploads; others wait."""
    idle_seconds: PositiveFloat = 60.0
    """Time without data after which an upload is cancelled, in seconds."""
    max_clients: Annotated[int, between(1, 10_000)] = DEFAULT_MAX_CLIENTS
    """Maximum number of registered clients. A job with more external clients raises the default."""
    max_clients_per_host: Annotated[int, between(1, 10_000)] = DEFAULT_MAX_PER_HOST
    """Maximum number of registered clients per machine."""
    tls_cert: ExistingFile | None = None
    """PEM file with the certificate; connections to --port then need TLS. Reloaded on change."""
    tls_key: ExistingFile | None = None
    """PEM file with the key of --tls-cert. [default: read from --tls-cert]"""
    algorithm: Annotated[str | None, Parameter(metavar="MODULE:CLASS")] = None
    """Your own algorithm or strategy. The aggregator loads no other custom class. [default: none]"""
    algorithm_path: str | None = None
    """Folders from which --algorithm is imported, as in PYTHONPATH. [default: the installed packages]"""
    sessions: bool = False
    """Accept training requests at /training."""
    members_folder: Annotated[Directory | None, Parameter(name="--members-dir")] = None
    """Folder for the registered clients. [default: the folder of the checkpoints]"""
    session_clients: Annotated[int, between(0, 10_000)] = 1
    """Minimum number of connected clients to start a training session."""
    session_places: Annotated[int, between(0, 10_000)] = 0
    """Minimum number of client slots per training session. A client whose index is below this number keeps its
    index."""
    token: Annotated[str | None, NO_OPTION] = field(default=None, repr=False)
    """Credential of the operator in the header ``Fedjob-Token``; ``None``: no request needs a credential."""
    owner_token: Annotated[str | None, NO_OPTION] = field(default=None, repr=False)
    """Token for the routes outside ``/v1``."""
    key: Annotated[str | None, NO_OPTION] = field(default=None, repr=False)
    """Key of the credentials of clients, readers and standbys."""
    authority: Annotated[str | None, NO_OPTION] = None
    """Certificate of the job's authority, which the leader has to prove; ``None``: the job has no TLS."""
    groups: Annotated[tuple[Group, ...], NO_OPTION] = (open_group(),)
    """Clients that may register."""


def create_service(
    settings: Settings, *, boot_id: str, wall_clock: Callable[[], datetime], metrics: MetricsRecorder | None = None
) -> Service:
    """Open the folder and create the service. Blocks while checkpoints are verified.

    Raises:
        FolderError: The folder cannot be used.
    """
    own_class = import_own_class(settings.algorithm, settings.algorithm_path, os.environ, settings.folder.name)
    kernels = KernelChoice()
    name = settings.replica
    open_folder = CheckpointStore if name is None else open_replica
    store = open_folder(settings.folder, job_uid=settings.job_uid)
    members_folder = settings.members_folder or settings.folder
    store.start_over(settings.restart, members_folder / REGISTERED_FILE)
    writer = Writer(store, kernels, wall_clock=wall_clock, own_class=own_class)
    key = settings.key
    replica = None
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
        follower = Follower(store, writer, registrations, name=name, token=token, authority=settings.authority)
        replica = Replica(store, follower, name=name, boot_id=boot_id)
    staging = StagingArea(store.staging_folder, settings.staging_bytes)
    return Service(
        store,
        writer,
        UploadReceiver(staging, kernels, max_uploads=settings.max_uploads, idle_seconds=settings.idle_seconds),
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
    # People use an aggregator directly if it has no operator, or if it takes their requests for training.
    is_for_people = settings.token is None or settings.sessions
    accepts_members = bool(settings.groups)
    routers = []  # those with the most requests first
    if accepts_members:
        routers.append(member_routes(service, desk))
    routers += [query_routes(service), v1_routes(service), clients_routes(service), health_routes(service)]
    routers.append(bundle_routes(Path(store_in(str(settings.folder), settings.job_uid or ""))))
    if is_for_people or accepts_members:
        routers.append(roster_routes(service, shows_addresses=is_for_people))
    if is_for_people:
        routers.append(page_routes(service, desk))
    if desk is not None:
        routers.append(training_routes(desk))
    access = Access(settings.token, settings.key, settings.owner_token, service.registrations, service.reach)
    refused = partial(refused_page, has_page=desk is not None)
    app = Application("FederatedJob aggregator", routers, access.check, refused=refused, is_documented=is_for_people)
    if settings.key is not None:  # without credentials, a download does not show whose it is
        app.router.middleware_stack = ProgressReader(app.router.middleware_stack, service, settings.key)
    return app
