"""Connect a run on this machine to the hub of its federation.

A new run is compared with the sites' offers. The user's code is packed into an archive for the sites to approve.

The run keeps that archive, so that it resumes with the approved code even if the user's files have changed.
"""

import os
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import aiohttp

from fedjob._cluster.code.packing import archive_for_sites
from fedjob._errors import FedjobError, ResultError, UsageError, file_errors
from fedjob._federation.checks import check_offers
from fedjob._federation.folder import FederationFolder, find_folder
from fedjob._federation.hub import running_hub
from fedjob._federation.project_offers import offers_for
from fedjob._local.code import Code
from fedjob._local.folder import RunFolder
from fedjob._observer import option, warn
from fedjob_operator._adapters.hub import CallError, HttpHub
from fedjob_operator._adapters.local import LocalSettings
from fedjob_operator._api.resolve import client_privacy, federation_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.admin_api import HubAccess
from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol._runtime.process import reaches_others
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._user_code.bundle import digest_of, unpacked
from fedjob_protocol._user_code.settings import ARCHIVE_KEY

SENT_FOLDER: Final = "sent-code"
"""Subfolder of a run with the archive for its sites, and with its content in ``files``."""
SENT_ANNOTATION: Final = "fedjob.dev/sent-code"
"""The digest of that archive."""


@dataclass(frozen=True, slots=True)
class HubLink:
    """All that a run needs of its federation."""

    folder: FederationFolder
    archive: bytes | None
    has_tls: bool

    @property
    def files(self) -> Mapping[str, bytes]:
        """The content of the archive."""
        return unpacked(self.archive, digest_of(self.archive)) if self.archive else {}

    def noted_in(self, job: FederatedJob) -> FederatedJob:
        """Return a job that records the digest of the archive."""
        return job.with_annotation(SENT_ANNOTATION, digest_of(self.archive) if self.archive else None)

    def store(self, run: RunFolder, import_path: str) -> str:
        """Keep the archive in a locked run, and return an import path on which its files come first."""
        if self.archive is None:
            return import_path
        folder = (run.path / SENT_FOLDER / "files").resolve()
        with file_errors(folder):
            write_durably(folder.with_name(ARCHIVE_KEY), [self.archive])
            shutil.rmtree(folder, ignore_errors=True)
            for name, content in self.files.items():
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                (folder / name).write_bytes(content)
        return f"{folder}{os.pathsep}{import_path}"

    def warn_of_edits(self, code: Code) -> None:
        """Warn if the user's files are not those that a resumed run goes on with."""
        with file_errors(code.folder):
            files = {name: sent for name, sent in self.files.items() if (code.folder / name).is_file()}
            edited = [name for name, sent in files.items() if (code.folder / name).read_bytes() != sent]
        if edited:
            problem = f"this run keeps the code that went to its sites, without your changes to {shortened(edited, 8)}"
            warn(f"warning: {problem}; start a new run to use them")

    def adapter(self, session: aiohttp.ClientSession, settings: LocalSettings) -> HttpHub:
        """Return the hub as the operator's loop calls it."""

        async def access(_name: str) -> HubAccess:
            try:
                return self.folder.access()
            except FedjobError as error:
                raise CallError(error.message) from error

        return HttpHub(
            session,
            job_key=settings.job_key,
            access=access,
            local_bundle=self.archive,
            init_digest=_initial_digest(settings),
        )


def _initial_digest(settings: LocalSettings) -> str | None:
    """Return the digest of the model file that the job starts from, if it has one."""
    job = RunFolder(settings.folder).load()
    origin = job.spec.model.init_from
    if origin is None or origin.file is None:
        return None
    has_initial_model = job.status.rounds.committed >= 0  # then the run does not read the file again
    if job.status.federation and has_initial_model:
        return job.status.federation.init_from
    file = Path(settings.trainer_path, origin.file)
    with file_errors(file):
        return sha256_of(file)


def new_link(
    job: FederatedJob, home: Path, code: Code, include: tuple[str, ...], *, sends_code: bool | None
) -> HubLink:
    """Compare a job with the sites' offers, and pack its code; raise `FedjobError` if the sites could not run it."""
    hub = running_hub(federation_of(job.spec) or "", near=home)
    url = urlsplit(hub.view().url)
    if client_privacy(job.spec) and url.scheme != "https" and reaches_others(url.hostname or ""):
        problem = f"spec.privacy demands TLS, but the sites reach {hub.name} at {url.geturl()}"
        raise UsageError(f"{problem}; serve it with an https URL")
    if include and sends_code is None:  # further files imply that code is sent
        sends_code = True
    is_sent = check_offers(job, offers_for(job.spec, hub), code, sends_code=sends_code)
    if not is_sent and (include or sends_code):
        flag = option("--include" if include else "--code")
        raise UsageError(f"the sites get no trainer or algorithm from {code.folder}; remove {flag}")
    archive = archive_for_sites(job, code, include) if is_sent else None
    return HubLink(find_folder(hub.name, home), archive, has_tls=url.scheme == "https")


def kept_link(run: RunFolder, federation: FederationFolder) -> HubLink:
    """Return the link of an existing run, without calling the hub, which may start later and checks the job itself."""
    file = run.path / SENT_FOLDER / ARCHIVE_KEY
    digest = run.load().metadata.annotations.get(SENT_ANNOTATION)
    with file_errors(file):
        archive = file.read_bytes() if digest and file.exists() else None
    if digest and digest_of(archive or b"") != digest:
        raise ResultError(f"{file}, the code of the sites, is missing or damaged; restore it, or start a new run")
    # On resuming, only False has an effect: it would erase the run's record that it has a certificate.
    return HubLink(federation, archive, has_tls=True)
