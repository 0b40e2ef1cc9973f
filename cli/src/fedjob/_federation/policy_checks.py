"""Foresee from a site's offer that its policy will refuse a job. The site itself decides. Pure."""

from collections.abc import Iterator, Sequence
from typing import Final

from fedjob._federation.offered_values import has_words, spellings
from fedjob_operator._api.resolve import (
    has_trees,
    is_secure,
    min_reports,
    num_clients,
    study_parameters,
    update_weighting,
)
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import OfferedDataSet, SiteOffer
from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._schemas.study_parameters import COX, StudyParameters
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import NO, YES, Kind, Outcome
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._finetuning.catalogue_checks import example_refusals

CHANGING_ROSTER: Final = "ChangingRoster"
UNEQUAL_WEIGHTS: Final = "UnequalWeights"
_IN_POLICY: Final = "ask the site to add it to {} in its policy"


def refusals(spec: FederatedJobSpec, config: ClientConfig, offer: SiteOffer, sent: Sequence[str]) -> Iterator[str]:
    """Yield why a site would refuse data, model or algorithm; ``sent`` are the classes that the job brings."""
    if (data := offer.data.get(config.data.name)) is None:
        found = f"the data {config.data.name!r} are not offered, only {shortened([*offer.data], 8) or 'nothing'}"
        yield f"{found}; correct spec.data.name, ask the site to rename its data, or list the other sites in members"
        return
    if sent and not offer.accepts_code:
        yield f"code is not accepted; ask the site for `code: Ask` in its policy, or to install and list {sent[0]}"
    study, traits = study_parameters(spec), config.traits
    has_model = traits.trains or traits.fits_regression or model_traits(config.model.name).outcome is not Outcome.NONE
    model = (offer.trainers and _study_model(study, data)) if study else has_model and config.model.name
    trainer = config.trainer or (f"builtin:{model}" if model else None)
    for name, rule, allowed in (
        (trainer, "trainers", offer.trainers),
        (None if has_trees(spec) else config.site_algorithm.name, "algorithms", offer.algorithms),  # the model has it
    ):
        if name and name not in (*allowed, *sent):
            other = ", or send its module from the manifest's folder" * (module_of(name) not in (None, "builtin"))
            yield f"{name} is not allowed, only {shortened(allowed, 8) or 'none'}; {_IN_POLICY.format(rule)}{other}"
    if has_trees(spec) and not is_secure(spec) and "allowSmallGroups" not in offer.consents:
        remedy = "add spec.privacy.secureAggregation, or ask the site for statistics.allowSmallGroups"
        yield f"histograms of trees are not allowed without secure aggregation, as they show single rows; {remedy}"
    yield from example_refusals(config, offer)
    yield from _lacking_consents(study, offer, is_masked=is_secure(spec)) if study else ()
    if data.requires_record_privacy and not differential(spec.privacy, PrivacyUnit.RECORD):
        yield f"{config.data.name} demands differential privacy; add spec.privacy.differential with unit Record"


def withholds_curves(study: StudyParameters, offer: SiteOffer) -> bool:
    """Return whether a site keeps a study of times from having survival curves."""
    return bool(study.selection().formula.time) and study.time_grid is None and "allowEventTimes" not in offer.consents


def _lacking_consents(study: StudyParameters, offer: SiteOffer, *, is_masked: bool) -> Iterator[str]:
    formula = study.selection().formula
    if withholds_curves(study, offer) and not any(at.is_constant(SITE) for at in formula.strata):
        remedy = "add strata(.site) to the formula, set timeGrid, or ask the site for statistics.allowEventTimes"
        yield f"sums by exact event times are not allowed; {remedy}"
    is_by_site = any(len(term) > 1 and at.is_constant(SITE) for term in formula.terms for at in term)
    if is_by_site and is_masked and "allowSiteEstimates" not in offer.consents:
        yield "an interaction with .site is not allowed; remove it, or ask the site for statistics.allowSiteEstimates"


def _study_model(study: StudyParameters, data: OfferedDataSet) -> str | None:
    """Return the model that a site takes a study for, if its offer shows that."""
    formula = study.selection().formula
    if formula.time or study.model or study.positive:
        return COX if formula.time else study.model or "logistic"
    parts = [part for part in data.columns or () if name_key(part.name) in formula.outcome.columns]
    for part in parts if formula.outcome.kind == "Column" else ():
        if has_words(part) or spellings(part.categories).keys() == {NO, YES}:
            return "logistic"
        if part.kind is Kind.NUMBER and data.rows and not part.categories:
            return "linear"
    return None


def allows(offer: SiteOffer, allowance: str) -> bool:
    """Return whether a site accepts a leak of secure sums. One that does not demand them accepts all."""
    return allowance in offer.allow or not offer.requires_secure_aggregation


def sum_refusals(spec: FederatedJobSpec, config: ClientConfig, offer: SiteOffer, *, can_hide: bool) -> Iterator[str]:
    """Yield why a site would refuse a job's sums; ``can_hide`` is false if the federation is too small for masks."""
    if not is_secure(spec):
        if offer.requires_secure_aggregation and can_hide:
            yield "secure aggregation is demanded; add spec.privacy.secureAggregation, which needs three sites"
        return
    if update_weighting(spec) is not Weighting.UNIFORM and not allows(offer, UNEQUAL_WEIGHTS):
        remedy = f"set spec.strategy.weighting to Uniform, or ask all sites to allow {UNEQUAL_WEIGHTS}"
        yield f"weights by examples could reveal a site in secure aggregation; {remedy}"
    if min_reports(spec) < num_clients(spec) and not allows(offer, CHANGING_ROSTER):
        remedy = f"correct spec.roundPolicy, or ask for {CHANGING_ROSTER}"
        yield f"secure aggregation needs all sites in each round; {remedy}"
    if config.model.exclude or config.traits.keeps_memory:
        found = "spec.model.exclude" if config.model.exclude else spec.strategy.name
        yield f"{found} keeps state at each site, which a federation's secure aggregation rules out; do without it"


def roster_refusal(offer: SiteOffer, absent: Sequence[str]) -> str | None:
    """Return why a site would refuse secure sums that lack some sites of its list of keys."""
    if not absent or allows(offer, CHANGING_ROSTER):
        return None
    reason = "the difference of two jobs could show a site"
    found = f"secure aggregation without {shortened(absent, 5)} is refused, as {reason}"
    return f"{found}; ask all sites for `allow: [{CHANGING_ROSTER}]` below require.secureAggregation"
