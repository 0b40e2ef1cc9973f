"""The figures that each fit of a study submits to a project's rules, in the order in which they are judged.

To cover a new kind of sum, write a function that yields its figures, and add it to one of these lists.
"""

from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from fedjob_protocol._tables.clearance import Clearance
from fedjob_workloads._studies.consent.sum_kinds import Listed
from fedjob_workloads._studies.site.project import columns, counted_pairs, treatment_columns
from fedjob_workloads._tables.pooled.submission import Figure

Listing: TypeAlias = Callable[[columns.CodedStudy], Iterable[Figure]]

REQUIRED: Final[tuple[Listing, ...]] = (
    columns.analysed_rows,
    columns.factors,
    columns.interactions,
    columns.products_with_factors,
    counted_pairs.chosen_margins,
    columns.groups_of_curves,
    columns.steps_of_time,
    treatment_columns.events_by_period,
    treatment_columns.known_weights,
    treatment_columns.balance,
    columns.ingredients,
    columns.numbers,
    columns.model_columns,
    treatment_columns.standardised_columns,
)
"""If one of these figures fails, the study is refused."""
OPTIONAL: Final[tuple[Listing, ...]] = (columns.described_groups, columns.table_one, columns.flow_of_rows)
"""If one of these fails, all sites withhold it."""
FITTED: Final[tuple[Listing, ...]] = (
    columns.pairs_of_terms,
    treatment_columns.weighted_pairs,
    columns.stratified_columns,
    treatment_columns.standardised_within_sites,
    columns.products_with_numbers,
    columns.outcome_in_groups,
)
"""These are required too, but they belong to the weights and products of one fit, and are judged among themselves."""
SEPARABLE: Final[tuple[Listing, ...]] = (columns.centred_columns, treatment_columns.standardised_within_sites)
"""Each site sums these with a factor of its own, so they need their patients without any two sites."""


def judged(clearance: Clearance | None) -> frozenset[Listed]:
    """Tell the gate in which ways the sites have judged an analysis. Without a verdict, a site's rules cover all."""
    if clearance is None:
        return frozenset(Listed)
    is_judged = {
        Listed.REQUIRED: bool(REQUIRED),
        Listed.OPTIONAL: bool(OPTIONAL),
        Listed.FITTED: bool(FITTED),
        Listed.WHOLE_COHORT: True,
        Listed.BY_SITE: not clearance.is_pooled,
        Listed.BY_EXCEPTION: clearance.is_exception,
    }
    return frozenset(way for way, applies in is_judged.items() if applies)
