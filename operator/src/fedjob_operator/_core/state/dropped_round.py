"""Tell whether a job could drop a round that its clients have trained already, without a trace."""

from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import has_external


def trace_of_dropped_round(job: FederatedJob) -> str | None:
    """Return the part of a job in which a dropped training would leave a trace; ``None`` if it has none."""
    spec = job.spec
    if has_external(job):  # its update would have left a site
        return "external clients"
    if client_privacy(spec) is not None:  # it would have bound a party to its input, or spent budget
        return "secure aggregation or differential privacy"
    if spec.model.exclude or spec.training.local_baseline:  # they would be a round ahead
        return "models that stay at the clients"
    return None
