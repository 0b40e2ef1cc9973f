"""The mandate: a site's record of what it has approved for one job of its federation.

The site's agent writes it to a file, and starts a member. The member compares the job and each of its tasks with the
mandate's analysis. So a server cannot ask for more than a person has seen.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from pydantic import Field

from fedjob_client._policy.pod_settings import PodSettings
from fedjob_client._policy.policy import SecureRule
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.names import Label
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._policy.script_commands import trainer_entry
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Message, Sha256Digest, is_absent

MANDATE_VARIABLE: Final = "FEDJOB_MANDATE"
"""Environment variable of a member with the file of its `Mandate`."""
STATE_PREFIX: Final = "_job-"
UPDATE_FILE: Final = "party.update"
"""A member's last input to a secure sum, without its mask."""
ALONE: Final = "alone"
"""The folder, within the state folder, of the model that a client trains alone."""


class ProjectMandate(Message):
    """The approved project under which a job runs."""

    document: Project
    researcher: Label
    folder: Path
    """The project's folder at the site, with its cohort."""
    cohort: int
    """The only version of the cohort on which the job may run."""
    is_exception: bool = False
    """True if a person has allowed small groups and similar rows for this one job."""
    trial: str | None = Field(default=None, exclude_if=is_absent)
    """The id of a trial, if the job is only screened, and on that trial's copy of the history."""


class Mandate(Message):
    """The approved form of a job. Its member accepts nothing else, and still applies the site's policy."""

    site: Label
    analysis: JobScope
    folder: Path
    """The job's folder at the site, for all that parallel jobs must not share."""
    rule: SecureRule | None
    """The sites' confirmed public keys, for a job with secure sums at a site whose policy lists none itself."""
    columns: tuple[str, ...] | None = None
    """The normalised names of the columns that were on offer at the approval. Others do not exist for this job."""
    waives_secure_sums: bool = False
    """True if the site has agreed to plain jobs, since its federation has only two sites."""
    policy: Sha256Digest | None = Field(default=None, exclude_if=is_absent)
    """The digest of the policy that allows the job."""
    project: ProjectMandate | None = Field(default=None, exclude_if=is_absent)
    pods: PodSettings | None = Field(default=None, exclude_if=is_absent)
    """Set if the job trains in a pod of its own. The member then neither unpacks nor imports its code."""

    @property
    def config(self) -> ClientConfig:
        """The only configuration that the member accepts."""
        return self.analysis.config_of(self.site)


def state_name(config: ClientConfig) -> str:
    """Return the name of the folder, in the state directory, for all that a job keeps between its rounds.

    The federation's server chooses a job's id, and could repeat one to reach another job's state. So the name also
    depends on model, data, trainer, a script's first arguments, and privacy.
    """
    trainer = trainer_entry(config.as_begun())
    restart = [config.restart] if config.restart else []
    digest = digest_of("state", config.job_uid, config.model, config.data, trainer, config.privacy, *restart)
    return STATE_PREFIX + digest[-32:]


def differences(approved: Message, other: Message) -> dict[str, tuple[object, object]]:
    """Return the two values of each setting that differs, by its path."""
    old = approved.model_dump(mode="json", by_alias=True)
    new = other.model_dump(mode="json", by_alias=True)
    return dict(_differences("", old, new))


def _differences(path: str, old: object, new: object) -> Iterator[tuple[str, tuple[object, object]]]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key in old | new:
            inner = f"{path}.{key}" if path else key
            if key in old and key in new:
                yield from _differences(inner, old[key], new[key])
            else:
                yield inner, (old.get(key), new.get(key))
    elif digest_of("value", old) != digest_of("value", new):  # a plain != would take true and 1 for the same
        yield path, (old, new)
