"""Settings that do not work with tables, or with the strategy Newton."""

from collections.abc import Iterator

from fedjob_operator.api.problems import Problem
from fedjob_operator.api.resolve import (
    clients_per_round,
    group_capacity,
    has_on_demand_pods,
    is_newton,
    min_clients,
    min_reports,
    num_clients,
    reads_table,
)
from fedjob_operator.api.spec import FederatedJobSpec
from fedjob_protocol.aggregator_api import Weighting
from fedjob_protocol.config import Device
from fedjob_protocol.tables.fit import REGRESSIONS


def table_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of a spec without `spec_problems`. A member's policy says whether its data are a table."""
    if has_on_demand_pods(spec) and any(reads_table(spec, group) for group in spec.client_groups):
        yield Problem("spec.clientPods", "PerRound, but the survey of tables needs all clients at once; use PerJob")
    for index, group in enumerate(spec.client_groups):
        path, needs_table = f"spec.clientGroups[{index}]", is_newton(spec) or spec.model.name == "cox"
        if needs_table and group.trainer is None and group.external is None and not reads_table(spec, group):
            yield Problem(f"{path}.data", "Newton and cox need the data set table; set spec.data.name to table")
        if is_newton(spec) and (group.trainer is not None or group.device is Device.GPU or group.gpus):
            yield Problem(path, "Newton uses neither a custom trainer nor a GPU; remove them, or use FedAvg")
    if is_newton(spec):
        yield from _newton(spec)


def _newton(spec: FederatedJobSpec) -> Iterator[Problem]:
    if spec.model.name not in REGRESSIONS:
        yield Problem("spec.model.name", f"Newton fits {', '.join(REGRESSIONS)}; use one of them, or FedAvg")
    sites = sum(map(group_capacity, spec.client_groups))
    counts = {
        "spec.clientGroups": num_clients(spec),
        "spec.roundPolicy.clientsPerRound": clients_per_round(spec),
        "spec.roundPolicy.minReports": min_reports(spec),
        "spec.minClients": min_clients(spec),
    }
    for path in [path for path, count in counts.items() if count < sites][:1]:
        yield Problem(path, f"{counts[path]}, but all {sites} clients take part in each step of Newton")
    given = {
        "spec.model.exclude": spec.model.exclude,
        "spec.strategy.weighting": spec.strategy.weighting is Weighting.UNIFORM,
        "spec.strategy.maxExamples": spec.strategy.max_examples,
        "spec.evaluation.periodRounds": spec.evaluation.period_rounds > 1,
        "spec.stop": spec.stop,
    }
    message = "is not for Newton, which fits all rows alike and stops when it has converged; remove it"
    yield from (Problem(path, message) for path, value in given.items() if value)
