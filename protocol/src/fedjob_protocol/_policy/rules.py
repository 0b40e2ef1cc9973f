"""Decide from a job and a site's terms why the site refuses the job.

`objections` has two callers. A site passes the terms of its policy, and refuses with the first objection. The
coordinator's command line passes the terms that the catalogue shows, and prints all objections as a forecast, before
anybody is asked for an approval.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum, auto
from typing import Final

from fedjob_protocol._policy import data_rules, method_rules
from fedjob_protocol._policy.terms import Objection, SiteTerms
from fedjob_protocol._policy.workload import policies_of
from fedjob_protocol.config import ClientConfig


class Stage(Enum):
    """A group of rules. Between the stages, a site checks the parts of its policy that only it knows."""

    METHOD = auto()
    """Secure aggregation, workload, algorithm, trainer, length of the training, and model."""
    DATA = auto()
    """The name and the format of the data set."""
    LABEL = auto()
    """The purpose for which texts are offered."""
    RECORDS = auto()
    """The demand for differential privacy."""
    FORESEEN = auto()
    """Rules that a site applies while it reads its data. Only the forecast asks for them here."""


def _foreseen_objections(job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
    yield from data_rules.chosen_label_objections(job, terms)
    for policy in policies_of(job):
        yield from policy.foreseen_objections(job, terms)


_RULES: Final[Mapping[Stage, Callable[[ClientConfig, SiteTerms], Iterable[Objection]]]] = {
    Stage.METHOD: method_rules.method_objections,
    Stage.DATA: data_rules.data_objections,
    Stage.LABEL: data_rules.label_objections,
    Stage.RECORDS: data_rules.record_objections,
    Stage.FORESEEN: _foreseen_objections,
}


def objections(job: ClientConfig, terms: SiteTerms, only: Stage | None = None) -> Iterator[Objection]:
    """Yield why a site with these terms refuses a job, in all stages or in only one."""
    for stage, rule in _RULES.items():
        if only is None or stage is only:
            yield from rule(job, terms)
