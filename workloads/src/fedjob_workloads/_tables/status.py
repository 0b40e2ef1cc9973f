"""The warnings and failures of any job whose tables were surveyed."""

from collections.abc import Iterator
from typing import Final

from typing_extensions import override

from fedjob_operator._api.resolve import built_in_model, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._core.state.workload import WorkloadStatus
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol._tables.preparation import INTERCEPT, Preparation
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_workloads._tables.survey.member_advice import with_member_advice


class TableStatus(WorkloadStatus):
    """The part ``status`` of tables."""

    shown_survey = staticmethod(with_member_advice)

    @override
    def preparation_problem(self, spec: FederatedJobSpec, preparation: Preparation, /) -> str | None:
        """Refuse more coefficients than an exact regression takes. A categorical column has several."""
        intercepts = 1 if built_in_model(spec).has_intercept else 0
        parameters = len(preparation.terms) + intercepts
        if not traits(spec).fits_regression or parameters <= MAX_PARAMETERS or spec.model.init_from:
            return None
        widest = max(preparation.inputs, key=lambda feature: len(feature.levels or ()))
        cause = f" (column {widest.key!r} has {len(widest.levels)} values)" if widest.levels else ""
        excess = f"the columns give {parameters} parameters, more than {MAX_PARAMETERS}{cause}"
        return f"strategy {spec.strategy.name}: {excess}; list some in data.parameters.ignore, or use FedAvg"

    @override
    def fit_warnings(self, record: RoundRecord, /) -> Iterator[tuple[str, str]]:
        if record.confounded:  # how an intercept for each site would change the estimates
            cause = f"the site confounds the model: within sites, the coefficient of {shortened(record.confounded, 4)}"
            yield "SiteConfounds", f"{cause}; to adjust for the site, use --formula with strata(.site)"
        if record.fit is None:
            return
        terms_by_reason: dict[str, list[str]] = {}
        for term in record.fit.inestimable or ():
            name = "=".join(part for part in (term.column, term.level) if part)  # "age", "sex=female", or empty
            terms_by_reason.setdefault(term.reason, []).append(name or INTERCEPT)
        lines = [
            f"there is no estimate of {shortened(names, 6)}: {reason}" for reason, names in terms_by_reason.items()
        ]
        if lines:
            yield "NoEstimate", shortened(lines, 4, "; ")
        if record.fit.doubt:
            yield "DoubtfulFit", record.fit.doubt


STATUS: Final = TableStatus()
