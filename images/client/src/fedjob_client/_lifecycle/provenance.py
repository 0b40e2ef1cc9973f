"""Take the fingerprints of a job's data and code, once for all clients of a process.

Each training's report carries them, so that the job can warn when a client's files or code change, or when clients run
different code. A fingerprint has the form ``scope:value``, and only values of one scope can be compared. That of the
data is an HMAC under a key that the aggregator lacks, so it cannot test guesses about the rows. A job with differential
privacy gets none for the data.
"""

import hmac
import logging
import os
import secrets
from collections.abc import Sequence
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from pprint import pformat
from typing import Final

from fedjob_client._datasets.offer import offer_of
from fedjob_client._lifecycle.data_files import MAX_LISTED_FILES, DataFiles
from fedjob_client._lifecycle.source_code import Sources, code_folders, read_script, read_sources
from fedjob_client._policy.job_columns import column_filter, names_outcome
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._policy.locks import first_value
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._records.provenance import Provenance
from fedjob_protocol._registry.builtin import DATA_SETS, STRATEGIES
from fedjob_protocol._registry.references import is_script, module_of
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol._steps.loading import extend_path, offered
from fedjob_protocol._storage.object_urls import TEST_PATHS
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol._user_code.scripts import find_script
from fedjob_protocol._user_code.settings import entry_modules
from fedjob_protocol._user_code.workspace import with_users_paths
from fedjob_protocol.aggregator_api import Notice, TrainingReport
from fedjob_protocol.config import ClientConfig, DataConfig, Role

FOLDER: Final = "_fingerprints"
"""The subfolder of the state directory that holds the keys and first digests."""
MIN_COMPARED_BYTES: Final = 256
"""Smaller files of two clients may be equal by chance."""

_log = logging.getLogger(__name__)


class ProvenanceTracker:
    """Holds the fingerprints of one job. Create it before the job's code is imported; ``data`` has local paths.

    A training pod takes only those ``of_code``, and its member only those ``of_data``.

    Raises:
        RefusedError: A member has imported an earlier version of that code.
    """

    def __init__(
        self, config: ClientConfig, data: DataConfig, settings: Settings, *, of_data: bool = True, of_code: bool = True
    ) -> None:
        self._config = config
        self._settings = settings
        self._is_member = bool(settings.server_urls)
        self._is_private = bool(config.privacy and config.privacy.differential)
        self._roots = _data_paths(data) if config.role is Role.TRAINER and of_data else []
        if config.role is Role.EVALUATOR:  # caches in a folder would look like new data after its restart
            self._roots = [path for path in _data_paths(data) if path.is_file()]
        self._test_roots = set(self._roots[1:]).difference(self._roots[:1])
        # Existing files are hashed at once. Anything else waits for `settle`, because a trainer may download its
        # data, or fill a folder with caches, while it is created.
        self._files = DataFiles(self._roots) if all(map(os.path.isfile, self._roots)) else None
        self._is_settled = not of_data
        self._has_changed = False
        self._round = 0
        extend_path(config.trainer_path)  # of Python's imports, so that the job's modules are found
        self.told = Provenance(
            trainer_fingerprint=self._trainer_fingerprint() if of_code else None,
            algorithm_fingerprint=self._algorithm_fingerprint() if of_code else None,
        )
        """The fingerprints that may leave the client."""

    def watch(self, paths: Sequence[str]) -> None:
        """Replace the paths by those that were read: local copies, and some or all images that a table names."""
        stride = len(paths) // MAX_LISTED_FILES + 1
        sample = [*paths[:2], *paths[2::stride]]  # the first two may be the tables for training and test
        roots = [*map(_users_file, sample)]
        if not self._is_settled and roots != self._roots:
            self._roots = roots
            self._files = None

    def settle(self) -> None:
        """Complete the fingerprints, once the first trainer exists."""
        if self._is_settled:
            return
        self._files = self._files or DataFiles(self._roots, self._settings.state_dir)
        data = self._data_fingerprint(self._files.digest) if self._files.digest else None
        self.told = self.told.model_copy(update={"data_fingerprint": data})
        self._is_settled = True

    def rows_digest(self, config: ClientConfig) -> str | None:
        """Return a hash that is equal for clients with the same training rows, if the operator may compare them."""
        data = config.data
        if self._is_member or self._is_private or data.name not in DATA_SETS or not data.path:
            return None
        files = self._training_files
        if files is None or files.digest is None or files.size < MIN_COMPARED_BYTES:
            return None
        selection = f"{config.job_uid} {data.parameters.get('sheet')} {data.partition!r}"
        return sha256(files.digest + selection.encode()).hexdigest()

    @cached_property
    def _training_files(self) -> DataFiles | None:
        roots = [root for root in self._roots if root not in self._test_roots]
        return self._files if roots == self._roots else DataFiles(roots, self._settings.state_dir)

    def added_to(self, report: TrainingReport, round_number: int) -> TrainingReport:
        """Return a report with the fingerprints, and with a notice if the files have changed under this process."""
        should_look = round_number != self._round and not self._has_changed
        if should_look and self._files and self._files.has_changed():
            self._note_change()
        self._round = round_number
        notices = report.notices or ()
        if self._has_changed:
            notices += (Notice.DATA_CHANGED,)
        return report.model_copy(update={**vars(self.told), "notices": notices or None})

    def _note_change(self) -> None:
        self._has_changed = True
        owner_sees_no_status = self._is_member or self._is_private
        level = logging.WARNING if owner_sees_no_status else logging.INFO
        _log.log(level, "the data in %s changed during the job, whose results may mix two versions", self._roots[0])

    def _trainer_fingerprint(self) -> str | None:
        name = self._config.trainer
        if not name:
            return None
        if is_script(name):
            path = self._config.trainer_path
            file = find_script(name, path)
            return self._fingerprint_of(name, read_script(file, code_folders(path))) if file else None
        flower_app = self._config.model.parameters.get("clientapp")
        return self._code_fingerprint(name, entry_modules(name, [flower_app]))

    def _algorithm_fingerprint(self) -> str | None:
        algorithm = self._config.algorithm
        if algorithm is None or algorithm.name in STRATEGIES:
            return None
        module = module_of(algorithm.name)
        if not module and algorithm.name in offered():  # the entry point of an installed package
            module = offered()[algorithm.name].module
        return self._code_fingerprint(algorithm.name, [module]) if module else None

    def _code_fingerprint(self, name: str, modules: list[str]) -> str | None:
        folders = code_folders(self._config.trainer_path)
        return self._fingerprint_of(name, read_sources(modules, folders))

    def _fingerprint_of(self, name: str, sources: Sources) -> str | None:
        digests, stale = sources
        if stale and self._is_member:
            is_started_by_agent = mandate_of(self._settings.site) is not None
            program = "site's agent" if is_started_by_agent else "client"
            raise RefusedError(f"the code of {name} has changed since this client imported it; restart the {program}")
        if not digests:
            return None
        fingerprint = _fingerprint(scope=name.encode(), value=digest_of("code", digests).encode())
        listed = shortened([f"{module} {digest[:8]}" for module, digest in sorted(digests.items())], 50)
        _log.info("the code of %s is %s, from %s", name, fingerprint, listed)
        return fingerprint

    def _data_fingerprint(self, digest: bytes) -> str | None:
        """Turn the digest of the files into a fingerprint that may leave the client, if there can be one."""
        config = self._config
        if self._is_member:  # unlike a manifest, a policy can change during the job
            digest = sha256(digest + pformat(_reading_rules(config)).encode()).digest()
        if config.role is Role.EVALUATOR:  # its data are the job's own, and it has no folder for a key
            return _fingerprint(scope=b"evaluator", value=config.job_uid.encode() + digest)
        owner = "member" if self._is_member else f"client-{config.index}"
        if self._is_private:  # a changed fingerprint would reveal that a row was corrected, so compare locally
            start = f"{config.job_uid}-{config.restart}" if config.restart else config.job_uid
            first_digest = self._first_stored(f"{owner}-job-{start}", digest)
            if first_digest not in (None, digest):
                self._note_change()
            return None
        secret = self._first_stored(f"{owner}.key", secrets.token_bytes(32))
        if not secret and not self._is_member and self._settings.token:
            # Without a lasting folder, use the pod's token: its replacements get the same, and aggregators lack it.
            secret = self._settings.token.encode()
        if not secret:
            return None
        key = hmac.digest(secret, f"fedjob/data/{config.job_uid}".encode(), "sha256")
        return _fingerprint(scope=key, value=hmac.digest(key, digest, "sha256"))

    def _first_stored(self, name: str, first: bytes) -> bytes | None:
        """Store ``first`` unless the name has a value, and return the stored one; ``None`` without a lasting folder."""
        if self._settings.state_dir is None or os.environ.get(TEMPORARY_STATE_VARIABLE) == "1":
            return None
        file = self._settings.state_dir / FOLDER / name
        try:
            return first_value(file, first)
        except OSError as error:
            _log.warning("%s: %s; a change of the data during a restart may go unnoticed", file, error.strerror)
            return None


def _data_paths(data: DataConfig) -> list[Path]:
    test_paths = [data.parameters.get(name) for name in TEST_PATHS]
    return [_users_file(path) for path in (data.path, *test_paths) if path and isinstance(path, str)]


def _users_file(path: str) -> Path:
    """Look at the user's data rather than at this process's copy, where a trainer's caches would count as changes."""
    return Path(with_users_paths(str(Path(path).absolute())))


def _reading_rules(config: ClientConfig) -> dict[str, object]:
    """Return the settings by which a member reads its file.

    If its policy lists the columns that jobs may use (an *offer*), only the rules of this job's columns count. So a
    site can offer a further column without changing the fingerprint.
    """
    rules = {name: value for name, value in config.data.parameters.items() if name not in TEST_PATHS}
    offer = offer_of(config.data)
    if not (offer and offer.offered):
        return rules
    may_use = column_filter(config)
    may_use_all = not names_outcome(config)
    is_category = {}
    for column_key, terms in offer.offered.items():
        if may_use_all or may_use(column_key):
            is_category[column_key] = terms.kind is Kind.CATEGORY
    for name in ("recode", "reference"):
        by_column = rules.get(name) or {}
        rules[name] = {name_key(column): rule for column, rule in by_column.items() if name_key(column) in is_category}
    # These lists also name columns that the job does not use.
    return rules | {"ignore": None, "numeric": None, "categorical": None, "offer": is_category}


def _fingerprint(scope: bytes, value: bytes) -> str:
    return f"{sha256(scope).hexdigest()[:8]}:{sha256(value).hexdigest()[:32]}"
