"""The findings of a survey of images or texts, whose sites have only their classes to compare.

The survey collects each site's counts by class before round 1. Classes are matched by name, so these functions look for
misspelt and absent ones. A site does not name a class that is rare there.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import in_order
from fedjob_protocol._tables.summary import IMAGES, Design, Outcome, SiteSummary, SurveyedSite
from fedjob_workloads._tables.survey.columns import level_rows

_LIST_THEM: Final = "list all classes in data.parameters.classes"


def noun(design: Design) -> str:
    """Return the word for several examples."""
    if design.data_set is None:
        return "rows"
    return "images" if design.data_set == IMAGES else "texts"


def label_problem(sites: Sequence[SurveyedSite], *, are_apart: bool) -> str | None:
    """Return why the sites' classes cannot be merged into one list, or ``None`` if they can."""
    design = sites[0].summary.design
    labels = [site.summary.label for site in sites]
    if design.classes is not None or design.outcome is Outcome.NONE:
        return None
    reported = level_rows(labels)
    if rare := [site for site in sites if site.summary.label.has_unknown]:
        least = max(site.summary.min_cell for site in rare)
        problem = f"a class at {shortened([site.name for site in rare], 5)} is too rare to be named"
        return f"{problem}, as no site has {least} {noun(design)} of it to train on; {_LIST_THEM}, or remove that one"
    # A site with all classes shows that they are distinct, and one with rare classes may have all. A site with a single
    # class suggests that the sites differ by design.
    may_be_distinct = any(label.has_rare or len(label.levels) in (1, len(reported)) for label in labels)
    if are_apart and not may_be_distinct:
        rename = "rename the folders, " if design.data_set == IMAGES else ""
        remedy = f"{rename}map the names with data.parameters.recode, or {_LIST_THEM}"
        return f"no site has all of them, so some may be one class under two names; {remedy}"
    return "there is only one class, so there is nothing to learn" if len(reported) < 2 else None


def lacking(summary: SiteSummary, classes: Collection[str]) -> set[str]:
    """Return the classes that a site does not name. Even at a small site, the cause may be a misspelt folder."""
    return set(classes) - {level.key for level in summary.outcome.levels}


def absent(sites: str, design: Design, classes: Sequence[str]) -> str:
    """Describe classes that a site lacks."""
    problem = f"few or no {noun(design)} have the class {shortened(classes, 5)}"
    return f"{sites}: {problem}; classes are matched by name, so the others keep their numbers"


def warnings(sites: Sequence[SurveyedSite], *, are_apart: bool) -> Iterator[str]:
    """Yield the warnings about examples that are left out, and about classes."""
    design = sites[0].summary.design
    labels = [site.summary.label for site in sites]
    names = {level.key: level.name for part in labels for level in part.levels}
    for site in sites:
        if count := site.summary.unreadable:
            yield f"{site.name}: {_unusable(count, design)} left out; the site's log names which"
        if are_apart and (keys := in_order(lacking(site.summary, names))):
            yield absent(site.name, design, [names[key] for key in keys])
    # A small part of a partition does not matter, since an evaluator has all parts.
    with_own_files = [site for site in sites if not site.summary.is_partition]
    if few := [site.name for site in with_own_files if 0 < site.summary.held_out < site.summary.min_cell]:
        problem = f"too few {noun(design)} are held out for the site to send metrics"
        failure = ", so an evaluation by the clients fails the job" if len(few) == len(sites) else ""
        yield f"{shortened(few, 5)}: {problem}{failure}; raise data.parameters.heldOut"
    if unseen := [key for key in design.classes or () if key not in names]:
        yield f"few or no {noun(design)} have the class {shortened(unseen, 5)}, so the model will hardly learn it"


def _unusable(count: int, design: Design) -> str:
    if design.data_set == IMAGES:
        if count == 1:
            return "1 file cannot be read as an image, and is"
        return f"{count} files cannot be read as images, and are"
    if count == 1:
        return "1 example has no text or no answer, and is"
    return f"{count} examples have no text or no answer, and are"


def spellings(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    """Yield a note for each class whose name differs between sites."""
    names: dict[str, set[str]] = {}
    for site in sites:
        for level in site.summary.label.levels:
            names.setdefault(level.key, set()).add(level.name)
    for spelt in names.values():
        if len(spelt) > 1:
            yield f"these names count as one class: {shortened(sorted(map(repr, spelt)), 5)}"
