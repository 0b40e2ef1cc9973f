"""The consents that a study needs as far as they follow from its formula.

A site applies these rules together with its checks on rows, since a site without rows for the study reveals nothing. To
foresee a refusal, the coordinator applies them to the site's offer.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.offered_terms import offered_consents
from fedjob_protocol._policy.method_rules import alternatives
from fedjob_protocol._policy.terms import BUILT_IN, Consents, Objection
from fedjob_workloads._studies.schemas.selection import Selection, select
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._studies.schemas.validation import LEAVE_SITE_OUT
from fedjob_workloads._tables.formula.sites import names_sites
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import SITE, Node

ALLOW: Final = "set statistics.allowEventTimes in the site's policy"
USE_GRID: Final = "round the times with strategy.parameters.timeGrid"
STRATIFY: Final = "add strata(.site) to the formula"
_ALLOW_ESTIMATES: Final = "or write `statistics: {allowSiteEstimates: true}` in the site's policy"
FOR_SCORE_GROUPS: Final = "statistics.allowQuantiles and either allowSmallGroups or, in a project, an exception"
NO_CONSENT: Final = (
    "a Cox model across sites needs sums by the time of each event, which can reveal single rows; "
    f"{ALLOW}, {USE_GRID}, or {STRATIFY}"
)


def refused_in(model: str, refusal: str) -> str:
    """Name a plan's further model at the end of a refusal, which has to begin with its rule."""
    return f"{refusal} (in model {model!r})" if model else refusal


def model_objections(trainers: Sequence[str], model: str) -> Iterator[Objection]:
    """Refuse a study if a policy lists trainers, but not the study's model."""
    trainer = BUILT_IN + model
    if trainers and trainer not in trainers:
        message = f"trainers: '{trainer}' is not allowed here; list it in the site's policy"
        yield Objection(message, alternatives(trainer, trainers))


def event_time_refusals(study: StudySettings, consents: Consents) -> Iterator[str]:
    """Refuse a Cox model that compares the patients of different sites at exact times, unless the site consents."""
    is_within_sites = select(study).formula.is_stratified_by_site
    if _has_exact_times(study) and not is_within_sites and not consents.event_times:
        yield NO_CONSENT


def withholds_curves(study: StudySettings, offer: SiteOffer) -> bool:
    """Return whether a site keeps a study of times from having survival curves."""
    return _has_exact_times(study) and not offered_consents(offer).event_times


def _has_exact_times(study: StudySettings) -> bool:
    is_survival = select(study).formula.time is not None
    return is_survival and study.time_grid is None


def omitting_sites(study: StudySettings) -> str | None:
    """Name the setting by which some totals lack chosen sites. Their difference to the full ones undoes the masks."""
    if names_sites(study.subset):
        return f"{SITE} in the subset"
    if study.validation and study.validation.method == LEAVE_SITE_OUT:
        return f"the validation {LEAVE_SITE_OUT}"
    return None


def site_estimate_refusals(selection: Selection) -> Iterator[str]:
    """Refuse the terms and settings that give an estimate of one site, for a site without ``allowSiteEstimates``."""
    formula = selection.formula
    if setting := omitting_sites(selection.parameters):
        yield f"statistics.allowSiteEstimates: {setting} shows the sums of single sites; remove it, {_ALLOW_ESTIMATES}"
    terms = [term for term in formula.terms if any(variable.key == SITE for variable in term)]
    names = [*map(label, terms), *([f"(1 | {SITE})"] if formula.has_random_intercept else [])]
    if names:
        has_stand_in = all(len(term) == 1 for term in terms) and not selection.parameters.family.has_thresholds
        way_on = f"write strata({SITE}) in the formula instead" if has_stand_in else "remove the term"
        remedy = f"{way_on}, {_ALLOW_ESTIMATES}"
        yield f"statistics.allowSiteEstimates: {short_names(names)} gives this site's own estimate; {remedy}"


def changed_treatment(variables: Iterable[Node]) -> str:
    """Object to ``effect`` within a term such as ``I(age > 50 + 40 * arm)``, which has other groups for another arm."""
    names = short_names(variable.text for variable in variables)
    return f"with another treatment, {names} could single out patients; write it as an interaction, like arm:age"


def short_names(texts: Iterable[str]) -> str:
    """List some terms so briefly that the remedy still fits into a refusal."""
    names = [text if len(text) <= 50 else f"{text[:47]}..." for text in dict.fromkeys(texts)]
    return shortened(names, 3)
