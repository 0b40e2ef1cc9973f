"""Word the warnings about sites whose tables differ, alike with and without secure aggregation.

``sites`` is a list of names as text, or `SOME_SITE` if secure aggregation hides them. Some functions take such a text
for each flag. The ``name`` of a column comes with its quotes.

Reports print these warnings, so they quote no rare value.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._survey.rules import are_coded_differently
from fedjob_protocol._tables.summary import Design, Outcome, Sign, SiteSummary

SOME_SITE: Final = "at least one site"
RECODE: Final = "data.parameters.recode"
NAME_LABELS: Final = f"map them with {RECODE}, or list all labels in data.parameters.classes"
NO_COMMON_NEGATIVE: Final = f"the sites have no label in common that counts as no; {NAME_LABELS}"
CHECK_UNIT: Final = f"check its unit and its codes, which {RECODE} can convert"
DEPENDENT_ROWS: Final = (
    "patients have several rows, which the intervals of the coefficients take as independent; for valid ones, use a "
    "formula with cluster()"
)
_OFFER_IDENTIFIER: Final = "cluster() needs `fedjob-client set data.NAME.offer.COLUMN.kind=Identifier` at each site"
_AS_GAP: Final = f"list it under missing in {RECODE}"


def leave_out(design: Design) -> str:
    """Say how to go on without a column."""
    return "name the formula's terms without it" if design.has_formula else "list it in data.parameters.ignore"


def own_faults(name: str, summary: SiteSummary, sites: Mapping[str, str]) -> Iterator[str]:
    """Describe the faults of a column that need no comparison between sites, given the sites by flag."""
    if "sparse" in sites:
        design = summary.design
        fills = design.outcome is not Outcome.NONE and not summary.keeps_gaps
        remedy = f", and filling them can bias the model; {leave_out(design)}" if fills else ""
        yield f"{sites['sparse']}: column {name} is missing in most rows{remedy}"
    if Sign.MISSING_CODE in sites:
        yield missing_code(sites[Sign.MISSING_CODE], name)


def missing_code(sites: str, name: str) -> str:
    """Describe a number that seems to be a code for a missing value."""
    problem = "has a number such as 9, 999 or -99 far from all its others"
    return f"{sites}: column {name} {problem}; if that stands for a missing value, {_AS_GAP}"


def differences(name: str, values: str, sites: Mapping[str, str], lacking: int) -> Iterator[str]:
    """Describe how sites differ in a column, given its values, the sites by flag, and how many lack some value."""
    if "varies" not in sites:  # a column that is constant at every site, such as its region, is meant to differ
        return
    no_site_has_all_values = lacking > 1 and "complete" not in sites
    if "spelling" in sites or no_site_has_all_values:
        yield f"column {name} has {values}; if some mean the same, spell them alike with {RECODE}"
    if "constant" in sites:
        yield f"{sites['constant']}: column {name} is constant there; if that is a code for a missing value, {_AS_GAP}"


def other_codes(name: str, sites: Mapping[tuple[int, int], str]) -> str | None:
    """Describe a column whose codes differ, given the sites by their lowest and highest code."""
    listed = []
    for low, high in sorted(sites):
        if any(are_coded_differently((low, high), other) for other in sites):
            is_range = high - low > 1 and low >= 0  # -1 and 1 are two codes
            codes = f"{low} to {high}" if is_range else f"{low} and {high}"
            listed.append(f"{codes} at {sites[low, high]}")
    remedy = f"if they mean the same, map them with {RECODE}"
    return f"column {name} seems to have the codes {', but '.join(listed)}; {remedy}" if listed else None


def far(sites: str, name: str) -> str:
    """Describe a site that is far from the others, without its figures."""
    return f"{sites}: column {name} has a mean or standard deviation far from that of the others; {CHECK_UNIT}"


def absent(sites: str, name: str, classes: Sequence[str]) -> str:
    """Describe classes that are common only elsewhere."""
    return f"{sites}: few or no rows have the class {shortened(classes, 5)} of the label {name}"


def missed_events(sites: str, name: str) -> str:
    """Describe sites that may have another word for the event."""
    problem = f"no row counts as the event, and the label {name} has other values than elsewhere"
    return f"{sites}: {problem}; if one means the event, add it to data.parameters.positive, or map it with {RECODE}"


def filled(flags: Mapping[str, Collection[str]]) -> Iterator[str]:
    """Describe the columns with many gaps that have no warning of their own, given the flags by column."""
    if names := [name for name, raised in flags.items() if Sign.FILLED in raised and "sparse" not in raised]:
        problem = f"the missing values in {shortened(names, 10)} are filled with the mean or the most frequent value"
        yield f"{problem}, which can bias every estimate; to fit the complete rows, use a formula, or missing: Drop"


def per_unit(flags: Mapping[str, Collection[str]], design: Design) -> Iterator[str]:
    """Describe the columns that get one slope although they may hold codes, given the flags by column."""
    if names := shortened([name for name, raised in flags.items() if Sign.PER_UNIT in raised], 20):
        remedy = "write factor() in the formula" if design.has_formula else "list them in data.parameters.categorical"
        yield f"fitted per unit, with only a few whole numbers: {names}; if these are codes of categories, {remedy}"


def repeated(sites: str, names: Sequence[str], design: Design) -> str:
    """Describe patients with several rows. ``names`` are the columns of their ids; none under secure aggregation."""
    column = f"column {shortened(names, 3)}" if names else "a column of identifiers"
    if design.data_set:  # images or texts
        problem = f"{column} repeats, so a patient may be both trained on and held out, which makes metrics too good"
        return f"{sites}: {problem}; name it in data.parameters.group"
    problem = f"{column} repeats, so patients seem to have several rows, which count as independent"
    if design.has_formula:
        remedy = "add cluster() of that column to the formula, or select one row of each with a subset"
        return f"{sites}: {problem}; for valid intervals, {remedy}; in a federation, {_OFFER_IDENTIFIER}"
    remedy = "name it in data.parameters.group, and for valid intervals use a formula with cluster()"
    return f"{sites}: {problem}, and make held-out metrics too good; {remedy}"


def without_group(sites: str, others: str) -> str:
    """Describe sites that count rows, beside others that count patients with several rows."""
    problem = f"each row counts as another patient, although patients have several rows at {others}"
    return f"{sites}: {problem}; name the patient's column in data.parameters.group (a site does that in its policy)"


def unmatched(name: str, near: Sequence[str]) -> str:
    """Describe an entry of ``ignore``, with the similar columns that are in use."""
    remedy = f"did you mean {shortened(near, 3)}?" if near else "correct or remove it"
    return f"data.parameters.ignore lists {name}, which no site has; {remedy}"
