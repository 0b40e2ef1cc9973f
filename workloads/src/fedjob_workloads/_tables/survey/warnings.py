"""Word the warnings and errors about sites whose tables differ, alike with and without secure aggregation.

``sites`` is a list of names as text, or `SOME_SITE` if secure aggregation hides them. Some functions take such a text
for each flag. The ``name`` of a column comes with its quotes.

Reports print them, so they quote no rare value.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.summary import Design, Outcome, Sign, SiteSummary
from fedjob_workloads._tables.survey.rules import are_coded_differently

SOME_SITE: Final = "at least one site"
RECODE: Final = "data.parameters.recode"
NAME_LABELS: Final = f"map them with {RECODE}, or list all labels in data.parameters.classes"
NO_COMMON_NEGATIVE: Final = f"the sites have no label in common that counts as no; {NAME_LABELS}"
CONFIRM: Final = "set checked: true"
CHECK_UNIT: Final = (
    f"check its unit and its codes; in {RECODE}, give it a factor, list a code under missing, "
    f"or {CONFIRM} if the difference is real"
)
GAP_OR_VALID: Final = f"in {RECODE}, list it under missing, or under valid if it is a true value"


def leave_out(design: Design) -> str:
    """Say how to go on without a column."""
    return "name the formula's terms without it" if design.has_formula else "list it in data.parameters.ignore"


def sparse(sites: str, name: str, summary: SiteSummary) -> str:
    """Describe a column that is mostly empty."""
    fills = summary.design.outcome is not Outcome.NONE and not summary.keeps_gaps
    remedy = f", and filling them can bias the model; {leave_out(summary.design)}" if fills else ""
    return f"{sites}: column {name} is missing in most rows{remedy}"


def missing_code(sites: str, name: str) -> str:
    """Describe a number that seems to be a code for a missing value."""
    return f"{sites}: column {name} has a number such as 9, 999 or -99 far from all its others; {GAP_OR_VALID}"


def empty_event(sites: str, name: str) -> str:
    """Describe the rows of a survival model that have a time, but no event."""
    problem = f"column {name} is empty in many rows that have a time, which may be the censored ones"
    return f'{sites}: {problem}; in {RECODE}, give them a value with values: {{"": 0}}, or drop them with missing: [""]'


def differences(name: str, values: str, flags: Collection[str], lacking: int) -> Iterator[str]:
    """Describe how sites differ in a column, given its values, the flags of all sites, and how many lack some value."""
    no_site_has_all_values = lacking > 1 and "complete" not in flags
    if "varies" in flags and ("spelling" in flags or no_site_has_all_values):
        yield f"column {name} has {values}; if some mean the same, spell them alike with {RECODE}"


def constant(sites: str, name: str) -> str:
    """Describe sites at which a column that varies elsewhere has one value, as if it had not been recorded."""
    remedy = f"in {RECODE}, list that value under missing if it was not recorded, or {CONFIRM} if it is true"
    return f"{sites}: column {name} is constant there; {remedy}"


def other_digits(name: str, numbers: str) -> str:
    """Describe levels that are one number, although the sites write them differently."""
    remedy = f"in {RECODE}, set verbatim: true for all sites if these are different codes, or else {CONFIRM}"
    return f"column {name} has {numbers}, which would be one level; {remedy}"


def leak(sites: str, name: str, design: Design) -> str:
    """Describe a column from which the label follows."""
    remedy = f"{leave_out(design)}, or if it is known before the outcome, {CONFIRM} for it in {RECODE}"
    return f"{sites}: column {name} gives the label away; {remedy}"


def other_codes(name: str, sites: Mapping[tuple[int, int], str]) -> str | None:
    """Describe a column whose codes differ, given the sites by their lowest and highest code."""
    listed = []
    for low, high in sorted(sites):
        if any(are_coded_differently((low, high), other) for other in sites):
            is_range = high - low > 1 and low >= 0  # -1 and 1 are two codes
            codes = f"{low} to {high}" if is_range else f"{low} and {high}"
            listed.append(f"{codes} at {sites[low, high]}")
    remedy = f"in {RECODE}, map them under values, or list all codes under valid if they mean the same everywhere"
    return f"column {name} seems to have the codes {', but '.join(listed)}; {remedy}" if listed else None


def other_words(name: str, values: str) -> str:
    """Describe a category of which some sites share no level with the others."""
    remedy = f"in {RECODE}, spell them alike under values, or list all under valid if they mean different things"
    return f"column {name} has {values}; {remedy}"


def far(sites: str, name: str) -> str:
    """Describe a site that is far from the others, without its figures."""
    return f"{sites}: column {name} has a mean or standard deviation far from that of the others; {CHECK_UNIT}"


def absent(sites: str, name: str, classes: Sequence[str]) -> str:
    """Describe classes that are common only elsewhere."""
    return f"{sites}: few or no rows have the class {shortened(classes, 5)} of the label {name}"


def missed_events(sites: str, name: str) -> str:
    """Describe sites that may have another word for the event."""
    problem = f"few or no rows count as the event, and the label {name} has other values than elsewhere"
    return f"{sites}: {problem}; if one means the event, add it to data.parameters.positive; otherwise {NAME_LABELS}"


def filled(names: Sequence[str]) -> str:
    """Describe the inputs of a regression that have many gaps."""
    problem = f"the missing values in {shortened(names, 10)} are filled, so the model only predicts"
    return f"{problem}, and reports no effects; to get these from the complete rows, use a formula, or missing: Drop"


def per_unit(flags: Mapping[str, Collection[str]], design: Design) -> Iterator[str]:
    """Describe the columns that get one slope although they may hold codes, given the flags by column."""
    if names := shortened([name for name, raised in flags.items() if Sign.PER_UNIT in raised], 20):
        remedy = "write factor() in the formula" if design.has_formula else "list them in data.parameters.categorical"
        yield f"fitted per unit, with only a few whole numbers: {names}; if these are codes of categories, {remedy}"


def repeated(sites: str, names: Sequence[str], design: Design) -> str:
    """Describe patients with several rows. ``names`` are the columns of their ids; none under secure aggregation."""
    column = f"column {shortened(names, 3)}" if names else "a column of identifiers"
    harm = "make the intervals too narrow" if design.has_formula else "be both trained on and held out"
    problem = f"{column} repeats, so patients seem to have several rows, which would {harm}"
    remedy = "name it in data.parameters.group (a site does that in its policy)"
    remedy += ", or if it identifies no patients, set oneRowPerPatient to true"
    return f"{sites}: {problem}; {remedy}"


def without_group(sites: str, others: str) -> str:
    """Describe sites that count rows, beside others that count patients with several rows."""
    problem = f"each row counts as another patient, although patients have several rows at {others}"
    return f"{sites}: {problem}; name the patient's column in data.parameters.group (a site does that in its policy)"


def unmatched(name: str, near: Sequence[str]) -> str:
    """Describe an entry of ``ignore``, with the similar columns that are in use."""
    remedy = f"did you mean {shortened(near, 3)}?" if near else "correct or remove it"
    return f"data.parameters.ignore lists {name}, which no site has; {remedy}"


def unused_split(sites: str, name: str) -> str:
    """Return the refusal of data with a column that seems to mark their test rows."""
    problem = f"{name} seems to mark training and test rows, but the job would train on any row"
    return f"{sites}: {problem}; name it in data.parameters.split, or list it in ignore"
