"""The section of a study's results that compares the effect of a treatment between the sites.

The parameter ``by`` names the treatment's column. With ``siteEstimates``, each site fits the formula to its own rows,
and a meta-analysis combines their coefficients of ``by``. I² is the share of their variation that chance does not
explain. The results have only estimates that may be published, and all pooled figures come from those alone.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.distributions import ALPHA
from fedjob_protocol._records.site_names import site_level
from fedjob_workloads._studies.design.model_matrix import Column, Design
from fedjob_workloads._studies.regression.heterogeneity import meta_analysis
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.schemas.result import Heterogeneity, term_name
from fedjob_workloads._studies.sections.models import model_of
from fedjob_workloads._studies.sections.site_estimates import SiteEstimates, site_effect
from fedjob_workloads._studies.sections.site_fit import site_design
from fedjob_workloads._tables.formula.functions import is_form_of

SITE_ESTIMATES: Final = "site-estimates"
MAX_ESTIMATES: Final = 500
"""The most estimates of all sites together, since the results of a study share one record."""
SUBSTANTIAL: Final = 0.5
"""The I² from which a significant test draws a warning."""


class HeterogeneitySection(Section):
    """Asks each site for its estimate if the study has ``siteEstimates``."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self._is_active or not model_of(self.view).is_ready:
            return {}
        return {SITE_ESTIMATES: SiteEstimates(self.view, self._design, self._columns)}

    @override
    def results(self) -> Mapping[str, Any]:
        return {"heterogeneity": self._results}

    @override
    def warnings(self) -> Iterator[str]:
        for result in self._results:
            if result.test and result.test.p < ALPHA and result.i_squared and result.i_squared >= SUBSTANTIAL:
                name = term_name(result.parts)
                problem = f"the effect of {name} differs between the sites (I² {result.i_squared:.0%})"
                yield f"{problem}, so one estimate may not describe them all; check its codes and units at each site"

    @override
    def notes(self) -> Iterator[str]:
        if self.view.parameters.site_estimates and self._obstacle:
            yield f"there are no estimates by site: {self._obstacle}"
        # An effect has a reason only if it has no estimate.
        lacking = {site.client for result in self._results for site in result.sites if site.effect.reason}
        if lacking:
            names = shortened([site_level(client) for client in sorted(lacking)], 5)
            yield f"the comparison of the sites lacks estimates from {names}; the model itself uses the rows of all"

    @property
    def _is_active(self) -> bool:
        return self.view.parameters.site_estimates and not self._obstacle

    @cached_property
    def _design(self) -> Design:
        return site_design(self.view)

    @cached_property
    def _columns(self) -> tuple[Column, ...]:
        """The columns of the model that read ``by``."""
        keys = self.view.selection.by.columns if self.view.selection.by else frozenset()
        return tuple(column for column in self._design.columns if any(node.columns & keys for node in column.term))

    @cached_property
    def _obstacle(self) -> str | None:
        """The reason why this study can have no estimates by site, if there is one."""
        view = self.view
        by = view.parameters.by
        terms = {column.term for column in self._columns}
        if len(view.sites) < 2:
            return "only one site has rows"
        if not terms:
            return f"{by} is no term of the formula; add it"
        if any(len(term) > 1 for term in terms):
            return f"{by} is in an interaction, so it has no single effect; remove that, or use a subset"
        if len(terms) > 1 or not all(is_form_of(term[0], view.selection.by) for term in terms):
            return f"{by} is transformed, or in several terms; use it once, as it is or in factor()"
        has_intercept_or_baseline = view.standardisation.centres
        if not has_intercept_or_baseline:
            return f"without an intercept, the coefficients of {by} are no comparisons; keep it in the formula"
        if len(view.sites) * len(self._columns) > MAX_ESTIMATES:
            return f"the sites and the groups of {by} would give more than {MAX_ESTIMATES}; use fewer"
        return None

    @cached_property
    def _results(self) -> tuple[Heterogeneity, ...]:
        if not self._is_active:
            return ()
        by_site = self.view.memory(SITE_ESTIMATES)["estimates"]  # (sites, columns, figures of one estimate)
        by_column = by_site.swapaxes(0, 1).tolist()
        effects = (list(map(site_effect, self.view.sites, figures_by_site)) for figures_by_site in by_column)
        return tuple(meta_analysis(column.parts, each) for column, each in zip(self._columns, effects, strict=True))
