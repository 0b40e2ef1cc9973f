"""The consent of a site to boosted trees, and what their histograms show."""

from collections.abc import Iterator

from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.config import ClientConfig


def grows_trees(config: ClientConfig) -> bool:
    """Return whether a job's model is a built-in forest."""
    return config.trainer is None and model_traits(config.model.name).is_forest


def implied_algorithms(site: SitePolicy) -> tuple[str, ...]:
    """Return the algorithms that a site allows by listing the models that need them."""
    listed = (traits for name, traits in MODEL_TRAITS.items() if BUILT_IN + name in site.trainers)
    return tuple(traits.algorithm for traits in listed if traits.algorithm)


def check_trees(site: SitePolicy, wanted: ClientConfig) -> None:
    """Raise `RefusedError` for a job with the model or the algorithm of trees, unless the policy allows it."""
    name, algorithm = wanted.model.name, wanted.site_algorithm.name
    if not grows_trees(wanted):
        if owners := [model for model, traits in MODEL_TRAITS.items() if traits.algorithm == algorithm]:
            raise RefusedError(f"algorithms: {algorithm} runs only with the built-in model {owners[0]}; use that")
        return
    if BUILT_IN + name not in site.trainers:
        remedy = "to accept that, add it to trainers in the site's policy"
        raise RefusedError(
            f"trainers: '{BUILT_IN}{name}' is not allowed here: histograms can show single rows; {remedy}"
        )
    if algorithm != (needed := model_traits(name).algorithm):
        raise RefusedError(f"algorithms: the model {name} runs only with {needed}; remove spec.strategy")
    if (limits := site.statistics) is None:
        return  # the table is refused, with its own remedy
    if not limits.allow_quantiles:
        found = "trees count the values below thresholds that the server chooses"
        raise RefusedError(f"statistics.allowQuantiles: {found}; use another model, or allow that in the site's policy")
    if site.strict and not (limits.allow_small_groups or secure_aggregation(wanted.privacy)):
        found = "without secure aggregation, the histograms of trees show single rows of this site"
        remedy = "add spec.privacy.secureAggregation, or state the exception in the site's policy"
        raise RefusedError(f"statistics.allowSmallGroups: {found}; {remedy}")


def sent_for_trees() -> Iterator[str]:
    """List the figures that leave a site."""
    yield "before the first tree: of each column of numbers, how many rows lie in intervals that the server chooses"
    yield (
        "for each node of each tree, histograms: for each interval or category of each column, the number of rows, "
        "and sums that tell their outcomes"
    )


def risks_of_trees(config: ClientConfig) -> Iterator[str]:
    """Say what those figures show."""
    if secure_aggregation(config.privacy):
        yield "Histograms have intervals with a single row. Their totals show that row's outcome, but not its site."
        yield "A coordinator can choose nodes that hold one row, and then reads the interval of each of its values."
        yield "A category or a range of values that only this site has gives the site away too."
    else:
        yield "Histograms can show single rows of this site: the outcome, and the interval or category of each value."
        yield "This happens in every job, since deep nodes have few rows. minCell does not limit it."
    yield "The model has the edges of the intervals, and for each node the number of its rows over all sites."
