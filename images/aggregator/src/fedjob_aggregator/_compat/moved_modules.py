"""The module paths of `fedjob_aggregator` that released programs and stored pickles use.

A leading dot stands for this package. `fedjob_protocol._compat.old_names` is the import hook that reads the tables.
"""

from typing import Final

SPLIT: Final[dict[str, list[str]]] = {
    "._aggregation.accumulator": ["fedjob_protocol._numerics.accumulator"],
    "._aggregation.elements": ["fedjob_protocol._steps.lazy_arrays"],
    "._aggregation.folding": [
        "._compat.aggregation",
        "._aggregation.spooling",
        "._aggregation.elements",
        "._aggregation.next_model",
        "fedjob_protocol._numerics.clipping",
    ],
    "._aggregation.next_model": ["._compat.aggregation"],
    "._aggregation.spooling": ["._compat.aggregation"],
    "._aggregation.strategy_loader": ["fedjob_protocol._steps.loading"],
    "._http.forwarding": ["._http.proxy"],
    "._storage.checkpoints": ["fedjob_protocol._storage.job_folder", "._storage.round_log", "._storage.failure_log"],
}
"""The modules that still exist, each with those that have taken over some of its names."""

MOVED: Final[dict[str, list[str]]] = {
    "._http.passing": ["._http.proxy"],
    ".aggregation": ["._aggregation"],
    ".aggregation.accumulator": ["._aggregation.accumulator"],
    ".aggregation.budget": ["._aggregation.budget"],
    ".aggregation.clipping": ["fedjob_protocol._numerics.clipping"],
    ".aggregation.elements": ["._aggregation.elements"],
    ".aggregation.folding": ["._aggregation.folding"],
    ".aggregation.kernels": ["._aggregation.kernels"],
    ".aggregation.next_model": ["._aggregation.next_model"],
    ".aggregation.noising": ["._aggregation.noising"],
    ".aggregation.spooling": ["._aggregation.spooling"],
    ".aggregation.strategy_loader": ["._aggregation.strategy_loader"],
    ".aggregation.summing": ["._compat.aggregation"],
    ".app": ["._app"],
    ".command": ["._command"],
    ".follower": ["._replication.follower"],
    ".http": ["._http"],
    ".http.access": ["._http.access"],
    ".http.clients": ["._http.clients"],
    ".http.forwarding": ["._http.forwarding"],
    ".http.proxy": ["._http.proxy"],
    ".http.server": ["._http.server"],
    ".http.status_page": ["._http.status_page"],
    ".http.v1": ["._http.v1"],
    ".members": ["._members"],
    ".members.groups": ["._members.groups"],
    ".members.registry": ["._members.registry"],
    ".members.relay": ["._members.relay"],
    ".metrics": ["._metrics"],
    ".registrations": ["._members.registry", "._members.groups", "._members.relay"],
    ".replica": ["._replication.replica"],
    ".rounds": ["._rounds"],
    ".rounds.admission": ["._rounds.admission"],
    ".rounds.events": ["._rounds.events"],
    ".rounds.machine": ["._rounds.machine"],
    ".rounds.parties": ["._rounds.parties"],
    ".rounds.queries": ["._rounds.queries"],
    ".rounds.state": ["._rounds.state"],
    ".rounds.views": ["._rounds.views"],
    ".service": ["._service", "._service.rounds"],
    ".service.leadership": ["._service.leadership"],
    ".service.rounds": ["._service.rounds"],
    ".sessions": ["._sessions"],
    ".storage": ["._storage"],
    ".storage.checkpoints": ["._storage.checkpoints"],
    ".storage.disk": ["._storage.disk", "._storage.staging"],
    ".storage.failure_log": ["._storage.failure_log"],
    ".storage.round_log": ["._storage.round_log"],
    ".sum_uploads": ["._uploads.sums"],
    ".uploads": ["._uploads.reception"],
    ".writer": ["._writer"],
}
"""The paths without a file, each with its successors. With only one, both paths give the same module object."""
