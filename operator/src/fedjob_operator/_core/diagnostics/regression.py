"""Warnings and limits of a regression on a label."""

from collections.abc import Iterator

from fedjob_operator._api.resolve import built_in_model, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol._tables.preparation import INTERCEPT, Preparation
from fedjob_protocol.aggregator_api import RoundRecord


def excess_parameters(spec: FederatedJobSpec, preparation: Preparation) -> str | None:
    """Return why the surveyed columns are too many for the job's regression, if they are."""
    parameters = len(preparation.terms) + built_in_model(spec).has_intercept
    if not traits(spec).fits_regression or parameters <= MAX_PARAMETERS or spec.model.init_from:
        return None
    widest = max(preparation.inputs, key=lambda feature: len(feature.levels or ()))
    cause = f" (column {widest.key!r} has {len(widest.levels)} values)" if widest.levels else ""
    excess = f"the columns give {parameters} parameters, more than {MAX_PARAMETERS}{cause}"
    return f"strategy {spec.strategy.name}: {excess}; list some in data.parameters.ignore, or use FedAvg"


def regression_warnings(record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield the reason and the message of each warning about a round."""
    if record.confounded:
        found = f"the site confounds the model: within sites, the coefficient of {shortened(record.confounded, 4)}"
        yield "SiteConfounds", f"{found}; to adjust for the site, use --formula with the term .site"
    if record.fit is None:
        return
    names: dict[str, list[str]] = {}
    for each in record.fit.inestimable or ():
        names.setdefault(each.reason, []).append("=".join(filter(None, (each.column, each.level))) or INTERCEPT)
    if lines := [f"there is no estimate of {shortened(own, 6)}: {reason}" for reason, own in names.items()]:
        yield "NoEstimate", shortened(lines, 4, "; ")
    if record.fit.doubt:
        yield "DoubtfulFit", record.fit.doubt
