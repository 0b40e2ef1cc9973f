"""Take the fingerprints of a job's data and code, once for all clients of a process."""

import hmac
import logging
import os
import secrets
from collections.abc import Sequence
from hashlib import sha256
from pathlib import Path
from pprint import pformat
from typing import Final

from fedjob_client._datasets.offer import offer_of
from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._lifecycle.data_files import MAX_LISTED_FILES, DataFiles
from fedjob_client._lifecycle.source_code import read_sources
from fedjob_client._policy.job_columns import column_filter
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._policy.locks import first_value
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._records.provenance import Provenance
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol._steps.loading import extend_path, offered
from fedjob_protocol._storage.object_urls import TEST_PATHS
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol._user_code.settings import entry_modules
from fedjob_protocol.aggregator_api import Notice, TrainingReport
from fedjob_protocol.config import ClientConfig, DataConfig, Role
from fedjob_workloads._studies.policy import study_in

FOLDER: Final = "_fingerprints"
"""In the state directory."""

_log = logging.getLogger(__name__)


class ProvenanceTracker:
    """Create it before the job's code is imported; ``data`` has the local paths.

    Raises:
        RefusedError: A member has imported an earlier version of that code.
    """

    def __init__(self, config: ClientConfig, data: DataConfig, settings: Settings) -> None:
        self._config, self._settings = config, settings
        paths = (data.path, *map(data.parameters.get, TEST_PATHS)) if config.role is Role.TRAINER else ()
        self._roots = [Path(path) for path in paths if path and isinstance(path, str)]
        # A trainer may download its data, or fill a folder with caches, while it is created.
        self._files = DataFiles(self._roots) if all(map(os.path.isfile, self._roots)) else None
        self._is_settled, self._has_changed, self._round = False, False, 0
        extend_path(config.trainer_path)
        self.told = Provenance(trainer_fingerprint=self._trainer(), algorithm_fingerprint=self._algorithm())
        """The fingerprints that may leave the client."""

    def watch(self, paths: Sequence[str]) -> None:
        """Replace the paths by those that were read: local copies, and some or all pictures that a table names."""
        roots = [*map(Path, [*paths[:2], *paths[2 :: len(paths) // MAX_LISTED_FILES + 1]])]
        if not self._is_settled and roots != self._roots:
            self._roots, self._files = roots, None

    def settle(self) -> None:
        """Complete the fingerprints, once the first trainer exists."""
        if self._is_settled:
            return
        self._files = self._files or DataFiles(self._roots, self._settings.state_dir)
        data = self._data(self._files.digest) if self._files.digest else None
        self.told, self._is_settled = self.told.model_copy(update={"data_fingerprint": data}), True

    def added_to(self, report: TrainingReport, round_number: int) -> TrainingReport:
        """Return a report with the fingerprints, and with a notice if the files have changed under this process."""
        if round_number != self._round and not self._has_changed and self._files and self._files.has_changed():
            self._note_change()
        self._round = round_number
        notices = (*(report.notices or ()), *[Notice.DATA_CHANGED] * self._has_changed)
        return report.model_copy(update={**vars(self.told), "notices": notices or None})

    def _note_change(self) -> None:
        self._has_changed, privacy = True, self._config.privacy
        owner_sees_no_status = self._settings.server_urls or (privacy and privacy.differential)
        level = logging.WARNING if owner_sees_no_status else logging.INFO
        _log.log(level, "the data in %s changed during the job, whose results may mix two versions", self._roots[0])

    def _trainer(self) -> str | None:
        name, parameters = self._config.trainer, self._config.model.parameters
        return self._code(name, entry_modules(name, [parameters.get("clientapp")])) if name else None

    def _algorithm(self) -> str | None:
        settings = self._config.algorithm
        if settings is None or (name := settings.name) in STRATEGIES:
            return None
        module = module_of(name) or (offered()[name].module if name in offered() else None)
        return self._code(name, [module]) if module else None

    def _code(self, name: str, modules: list[str]) -> str | None:
        folders = [Path(folder) for folder in (self._config.trainer_path or "").split(os.pathsep) if folder]
        digests, stale = read_sources(modules, folders)
        if stale and self._settings.server_urls:
            program = "site's agent" if mandate_of(self._settings.site) else "client"
            raise RefusedError(f"the code of {name} has changed since this client imported it; restart the {program}")
        if not digests:
            return None
        fingerprint = _fingerprint(name.encode(), digest_of("code", digests).encode())
        listed = shortened([f"{module} {digest[:8]}" for module, digest in sorted(digests.items())], 50)
        _log.info("the code of %s is %s, from %s", name, fingerprint, listed)
        return fingerprint

    def _data(self, digest: bytes) -> str | None:
        config, is_member = self._config, bool(self._settings.server_urls)
        if is_member:  # unlike a manifest, a policy can change during the job
            digest = sha256(digest + pformat(_reading_rules(config)).encode()).digest()
        owner = "member" if is_member else f"client-{config.index}"
        if config.privacy and config.privacy.differential:  # whether a row was corrected is a fact about that row
            if self._kept(f"{owner}-job-{config.job_uid}", digest) not in (None, digest):
                self._note_change()
            return None
        # A pod's token is that of its replacements too, and aggregators do not have it.
        token = None if is_member else self._settings.token
        if not (secret := self._kept(f"{owner}.key", secrets.token_bytes(32)) or (token or "").encode()):
            return None
        key = hmac.digest(secret, f"fedjob/data/{config.job_uid}".encode(), "sha256")
        return _fingerprint(key, hmac.digest(key, digest, "sha256"))

    def _kept(self, name: str, first: bytes) -> bytes | None:
        """Return the first value that was stored under a name; ``None`` without a folder that lasts."""
        if self._settings.state_dir is None or os.environ.get(TEMPORARY_STATE_VARIABLE) == "1":
            return None
        file = self._settings.state_dir / FOLDER / name
        try:
            return first_value(file, first)
        except OSError as error:
            _log.warning("%s: %s; a change of the data during a restart may go unnoticed", file, error.strerror)
            return None


def _reading_rules(config: ClientConfig) -> dict[str, object]:
    """Return the settings by which a member reads its file; of an offer, only those of the columns in use."""
    rules = {name: value for name, value in config.data.parameters.items() if name not in TEST_PATHS}
    offer = offer_of(config.data)
    if not (offer and offer.strict and offer.strict.offered):
        return rules
    may_use, names_outcome = (
        column_filter(config),
        study_in(config) or isinstance(rules.get("label", rules.get("event")), str),
    )
    kinds = {
        key: terms.kind is Kind.CATEGORY
        for key, terms in offer.strict.offered.items()
        if may_use(key) or not names_outcome
    }
    for name in ("recode", "reference"):
        rules[name] = {key: rule for at, rule in (rules.get(name) or {}).items() if (key := name_key(at)) in kinds}
    return rules | dict.fromkeys(("ignore", "numeric", "categorical")) | {"offer": kinds}


def _fingerprint(scope: bytes, value: bytes) -> str:
    return f"{sha256(scope).hexdigest()[:8]}:{sha256(value).hexdigest()[:32]}"
