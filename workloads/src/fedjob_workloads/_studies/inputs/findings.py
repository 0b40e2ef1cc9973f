"""Word the errors and warnings about sites that differ in a study's subset, dates or computed terms.

A flag such as ``2/far`` says that a site stands out in the input at position 2. Flags follow from a site's outline. The
operator adds the findings to those that compare the sites' columns before round 1. Reports print them, so they quote
only the study, and no data.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import TypeAlias

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._statistics.interface import Findings
from fedjob_workloads._studies.inputs.flags import OTHER_SHARE, InputFlag, flag_name, share_flag, sites_by_flag
from fedjob_workloads._studies.schemas.inputs import InputKind, StudyInput
from fedjob_workloads._studies.schemas.outline import SiteOutline
from fedjob_workloads._studies.survival.advice import competing_events
from fedjob_workloads._tables.survey import warnings as _warnings
from fedjob_workloads._tables.survey.rules import CODINGS
from fedjob_workloads._tables.survey.warnings import CHECK_UNIT, CONFIRM, GAP_OR_VALID, RECODE, SOME_SITE

_SitesWith: TypeAlias = Mapping[InputFlag | tuple[int, int], str]
"""The sites that have raised a flag or a coding for one input."""


def plain_findings(inputs: Sequence[StudyInput], sites: Mapping[str, SiteOutline]) -> Findings:
    """Without secure aggregation: compare the outlines, which are given by the names of their sites."""
    flagged = sites_by_flag(inputs, sites)
    return described(inputs, {flag: shortened(names, 5) for flag, names in flagged.items()})


def masked_findings(inputs: Sequence[StudyInput], counts: Mapping[str, int]) -> Findings:
    """With secure aggregation: return the findings, given the number of sites that have raised each flag."""
    sites = {flag: SOME_SITE for flag, count in counts.items() if count}
    for position in range(len(inputs)):
        # Sites with the same mistake pull the totals towards themselves, so two that are nearly far count as far.
        if counts[flag_name(position, InputFlag.NEARLY_FAR)] > 1:
            sites[flag_name(position, InputFlag.FAR)] = SOME_SITE
    return described(inputs, sites)


def described(inputs: Sequence[StudyInput], sites: Mapping[str, str]) -> Findings:
    """Return the findings, given the sites that have raised each flag."""
    errors: list[str] = []
    warnings: list[str] = []
    notes: list[str] = []
    for position, study_input in enumerate(inputs):
        sites_with = {flag: sites.get(flag_name(position, flag), "") for flag in (*InputFlag, *CODINGS)}
        placeholders = warnings if study_input.may_be_excluded else errors
        placeholders += _placeholders(study_input, sites_with)
        if other_coding := _other_coding(study_input, sites_with):
            errors.append(other_coding)
        else:
            errors += _other_values(study_input, sites_with)
        if sites_with[InputFlag.CENSORED_CODES]:
            warnings.append(competing_events(study_input.name))
        if where := sites.get(share_flag(position)):
            problem = f"the subset {study_input.name} keeps a very different share of the rows than at the other sites"
            warnings.append(f"{where}: {problem}; check the units, codes and missing values of its columns there")
        if withholding := sites_with[InputFlag.WITHHELD]:
            reason = "the site has too few patients for quartiles, or its policy allows none"
            notes.append(f"{withholding}: the numbers of {_subject(study_input)} are not compared: {reason}")
    if OTHER_SHARE in sites:
        columns = shortened(
            [repr(study_input.name) for study_input in inputs if study_input.kind is InputKind.SUBSET_COLUMN], 8
        )
        problem = "the subset keeps a very different share of the rows than at the other sites"
        warnings.append(
            f"{sites[OTHER_SHARE]}: {problem}; check the units, codes and missing values of {columns} there"
        )
    return Findings(errors=[*dict.fromkeys(errors)], warnings=[*dict.fromkeys(warnings)], notes=[*dict.fromkeys(notes)])


def _placeholders(study_input: StudyInput, sites_with: _SitesWith) -> Iterator[str]:
    name = repr(study_input.name)
    if where := sites_with[InputFlag.MISSING_CODE]:
        yield _warnings.missing_code(where, name)
    if where := sites_with[InputFlag.PLACEHOLDER_DATE]:
        problem = "has a date such as 1900-01-01 or 9999-12-31 that stands out from all its others"
        yield f"{where}: column {name} {problem}; {GAP_OR_VALID}"


def _other_coding(study_input: StudyInput, sites_with: _SitesWith) -> str | None:
    name = repr(study_input.name)
    # "at at least one site" would read badly.
    codings = {each: where.replace(SOME_SITE, "one or more sites") for each in CODINGS if (where := sites_with[each])}
    if line := _warnings.other_codes(name, codings):
        return line
    if where := sites_with[InputFlag.OTHER_SPELLING]:
        values = shortened([*map(repr, study_input.named_values)], 5)
        problem = f"lacks a value that the subset names ({values}), and has one that other sites lack"
        remedy = f"in {RECODE}, map it under values, or list it under valid if it means something else"
        return f"{where}: column {name} {problem}; {remedy}"
    return None


def _other_values(study_input: StudyInput, sites_with: _SitesWith) -> Iterator[str]:
    if where := sites_with[InputFlag.CONSTANT]:
        yield _warnings.constant(where, repr(study_input.name))
    elif where := sites_with[InputFlag.FAR]:
        problem = f"{where}: {_subject(study_input)} has a median far from that of the others"
        if study_input.kind is InputKind.SUBSET_COLUMN:
            yield f"{problem} before the subset applies; {CHECK_UNIT}"
        else:
            remedy = f"in {RECODE}, correct them, or {CONFIRM} for one of these columns if the difference is real"
            yield f"{problem}; check the units, codes and dates from which it is computed; {remedy}"


def _subject(study_input: StudyInput) -> str:
    match study_input.kind:
        case InputKind.SUBSET_COLUMN | InputKind.DATE:
            return f"column {study_input.name!r}"
        case InputKind.SUBSET_DURATION | InputKind.DURATION:
            return f"the duration {study_input.name}"
        case InputKind.TERM | InputKind.EVENT | InputKind.SUBSET:
            return study_input.name
