"""The input and the result of a site's rules: its terms, and an objection to a job.

The terms are the facts of a site's policy. The site builds them from the policy itself. A coordinator builds them from
the site's entry in the federation's catalogue, which tells less. The defaults stand for facts that are unknown, and an
unknown fact refuses nothing.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

BUILT_IN: Final = "builtin:"
"""Prefix of a built-in model in a policy's ``trainers``."""
PLAIN_UPDATES: Final = "FedAvg"
"""The entry of ``algorithms`` for all strategies without code for the sites, which a site cannot tell apart."""


@dataclass(frozen=True, slots=True)
class Objection:
    """A reason why a site refuses a job."""

    message: str
    """The policy's field, the problem and a remedy. The server reads it, so it quotes nothing private."""
    advice: str = ""
    """Further help for the coordinator's forecast. A site never sends it, since it may quote the policy."""
    is_invalid: bool = False
    """True if the job's settings are invalid, whatever the policy says."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Consents:
    """The revealing statistics that a site allows: the fields ``statistics.allow…`` of its policy."""

    small_groups: bool
    event_times: bool
    site_estimates: bool
    quantiles: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class DataTerms:
    """The facts of one data set that a site offers."""

    format: str | None
    """The built-in data set that reads it, such as ``table``. Other values stand for the site's own format."""
    holds_examples: bool
    """True if it is declared as images or texts."""
    label: str | None
    """The label's column, if the site fixes one."""
    is_file: bool = False
    """True if it is read from the site's files, and not generated."""
    class_columns: frozenset[str] = frozenset()
    """Normalised names of the columns that are known to hold words, or yes and no."""
    number_columns: frozenset[str] = frozenset()
    """Normalised names of the columns that are known to hold measurements."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainingLimits:
    """A site's limits on the length of a round's training."""

    epochs: int | None
    """Most epochs; ``None`` allows any number."""
    steps: int | None
    """Most ``training.localSteps``; ``None`` refuses that setting."""
    reports_baseline: bool
    """True if the site agrees to train a second model on its data alone, and to report on it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteTerms:
    """The facts of a site's policy that its rules read."""

    has_policy_file: bool
    """True if whatever is not listed is refused. Without a file, built-in models and generated data are allowed."""
    trainers: tuple[str, ...]
    algorithms: tuple[str, ...]
    bases: Mapping[str, str | None]
    """The allowed pretrained models, as ``NAME`` or ``NAME@REVISION``, each with the folder of the site's copy."""
    data: Mapping[str, DataTerms]
    record_privacy: frozenset[str]
    """Names of the data sets that jobs may use only with differential privacy for records."""
    demands_secure_sums: bool
    consents: Consents | None
    """``None`` if the site sends no statistics of tables."""
    training: TrainingLimits | None = None
    limits: Mapping[str, int] = field(default_factory=dict)
    """The policy's ``limits`` by their names, such as ``imageSize``."""

    def how_to_list(self, option: str) -> str:
        """Return the remedy for a name that is not listed, given the client's option that would list it."""
        if self.has_policy_file:
            return "list it in the site's policy"
        return f"start the client with {option}"

    @property
    def policy_in_words(self) -> str:
        """The place for a setting that only a policy file can have, to complete "write it in …"."""
        if self.has_policy_file:
            return "the site's policy"
        return "a policy, and start the client with --site"
