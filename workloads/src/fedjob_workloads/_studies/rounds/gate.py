"""The *gate*, through which every answer of a study passes before it leaves a site.

It refuses a sum that has no declared kind, that the site's policy has not consented to, that the consent screen does
not list for this study, or whose groups a project has not judged. The server chooses the state from which tasks follow,
so none of this may be left to them. The lines of the kinds that have passed go into the audit log.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from typing import Final

from fedjob_protocol._policy.output import Step
from fedjob_protocol._policy.terms import Consents
from fedjob_protocol.algorithms import DisclosureError, Sum
from fedjob_workloads._studies.consent.facts import StudyAtSite, facts_of_models
from fedjob_workloads._studies.consent.outputs import OUTPUTS
from fedjob_workloads._studies.consent.rules import FOR_SCORE_GROUPS, NO_CONSENT
from fedjob_workloads._studies.consent.sum_kinds import Listed, Need, StudySum, SumKind
from fedjob_workloads._studies.design.model_frame import Consent, Frame
from fedjob_workloads._studies.schemas.parameters import StudyParameters

_DEFECT: Final = "so this site does not send it; report this defect of fedjob"


class Gate:
    """The gate of one site for one study. ``judged`` has the ways in which a project has judged that study."""

    def __init__(self, study: StudyParameters, consent: Consent, judged: Collection[Listed]) -> None:
        self._study = study
        self._consent = consent
        self._judged = judged
        self._lines: dict[tuple[SumKind, str], list[str]] = {}
        self._passing: list[str] | None = None
        """The lines of the answer that is being computed; ``None`` until some part of it has been admitted."""
        self._passed: dict[Step, list[str]] = {}

    @contextmanager
    def answering(self, step: Step) -> Iterator[None]:
        """Record what passes in the block, which computes an answer. Refuse one that has gone round the gate."""
        self._passing = None
        yield
        self._record(step)

    def _record(self, step: Step) -> None:
        if self._passing is None:
            raise DisclosureError(f"the answer in step {step} is not declared, {_DEFECT}")
        self._passed[step] = list(dict.fromkeys([*self._passed.get(step, ()), *self._passing]))

    def passed(self, step: Step) -> list[str] | None:
        """Return the lines of an answer; ``None`` if it has not been computed here, but before a restart."""
        return self._passed.get(step)

    def admit_sums(self, model: str, frame: Frame, sums: Mapping[str, Sum]) -> bool:
        """Let a task's sums pass, or raise `DisclosureError`. Return false if the site declines and goes on."""
        declared: list[tuple[str, SumKind]] = []
        for name, each in sums.items():
            if not isinstance(each, StudySum) or not each.kinds:
                raise DisclosureError(f"the sum {name!r} is not declared, {_DEFECT}")
            declared += [(name, kind) for kind in each.kinds]
        is_declined = False
        for name, kind in declared:
            lacking = _lacking(kind.needs, frame)
            if lacking and kind.declined:
                is_declined = True
                lacking = None
            self._admit(kind, f"the sum {name!r}", [model], lacking)
        return not is_declined

    def admit_figures(self, frame: Frame, figures: Iterable[tuple[str, SumKind | None]]) -> None:
        """Let the named figures of a statistic pass, which belong to the whole plan, or raise `DisclosureError`."""
        self._passing = self._passing or []
        for name, kind in figures:
            if kind is None:
                raise DisclosureError(f"the figure {name!r} is not declared, {_DEFECT}")
            self._admit(kind, f"the figure {name!r}", self._facts, _lacking(kind.needs, frame))

    def _admit(self, kind: SumKind, name: str, models: Iterable[str], lacking: str | None) -> None:
        if lacking:
            raise DisclosureError(lacking)
        lines = [line for model in models for line in self._lines_of(kind, model)]
        if not lines:
            raise DisclosureError(f"the consent screen of this study does not list {name}, {_DEFECT}")
        if kind.listed not in self._judged:
            raise DisclosureError(f"project: its rules have not judged the groups of {name}, {_DEFECT}")
        self._passing = self._passing or []
        self._passing += lines

    def _lines_of(self, kind: SumKind, model: str) -> list[str]:
        """Return a kind's lines for a model, if the consent screen has all of them."""
        if (kind, model) not in self._lines:
            lines = kind.lines(self._facts[model])
            self._lines[kind, model] = lines if set(lines) <= set(self._screen) else []
        return self._lines[kind, model]

    @cached_property
    def _screen(self) -> list[str]:
        return list(dict.fromkeys(line for facts in self._facts.values() for line in OUTPUTS.lines(facts)))

    @cached_property
    def _facts(self) -> dict[str, StudyAtSite]:
        consent = self._consent
        consents = Consents(
            small_groups=consent.min_cell == 1,
            event_times=consent.event_times,
            site_estimates=consent.site_estimates,
            quantiles=consent.quantiles,
        )
        return facts_of_models(self._study, consents, is_screened=consent.clearance is not None)


def _lacking(need: Need, frame: Frame) -> str | None:
    """Return the refusal of a site that has not given a consent."""
    consent = frame.consent
    if need is Need.QUANTILES and not consent.quantiles:
        return "statistics.allowQuantiles: this site tells no quantiles; start a new job"
    if need is Need.TIMES and not consent.event_times and not frame.selection.parameters.time_grid:
        return NO_CONSENT
    if need is Need.SCORE_GROUPS and not consent.score_groups:
        return f"groups by predicted risk or propensity need {FOR_SCORE_GROUPS}"
    if need is Need.SITE_ESTIMATES and not consent.site_estimates:
        return "statistics.allowSiteEstimates: the sums would show this site's own; remove the validation by site"
    return None
