"""Translate Flower's strategies."""

import re
from collections.abc import Mapping
from typing import Any, Final

from fedjob_client.errors import TrainerError

NEAREST: Final[Mapping[str, tuple[str, Mapping[str, str]]]] = {
    "FedAvg": ("FedAvg", {}),
    "FedProx": ("FedProx", {"mu": "proximal_mu"}),
    "FedAvgM": ("FedAvgM", {"serverLearningRate": "server_learning_rate", "momentum": "server_momentum"}),
    "FedAdam": ("FedAdam", {"serverLearningRate": "eta", "beta1": "beta_1", "beta2": "beta_2", "tau": "tau"}),
    "FedYogi": ("FedYogi", {"serverLearningRate": "eta", "beta1": "beta_1", "beta2": "beta_2", "tau": "tau"}),
    "FedAdagrad": ("FedAdagrad", {"serverLearningRate": "eta", "tau": "tau"}),
    "FedMedian": ("Median", {}),
    "FedTrimmedAvg": ("TrimmedMean", {"trimFraction": "beta"}),
    "Krum": ("Krum", {"byzantine": "num_malicious_nodes"}),
    "MultiKrum": ("MultiKrum", {"byzantine": "num_malicious_nodes", "select": "num_nodes_to_select"}),
}
"""Strategy for each of Flower's, with the attribute for each parameter."""
REFUSED: Final = re.compile("DifferentialPrivacy|DPFedAvg|FedXgb")
"""Strategies without a substitute: their models are protected, or not means."""


def _strategy(strategy: Any) -> tuple[dict[str, Any], list[str]]:
    """Return the job's strategy for one of Flower's, and notes for the user."""
    kinds = [kind for kind in type(strategy).__mro__ if kind.__module__.startswith("flwr.")]
    name = type(strategy).__name__
    if any(REFUSED.match(kind.__name__) for kind in kinds):
        raise TrainerError(f"strategy {name} of the app's ServerApp has no counterpart here; use FedAvg in the app")
    known = next((kind.__name__ for kind in kinds if kind.__name__ in NEAREST), "FedAvg")
    nearest, attributes = NEAREST[known]
    parameters = {ours: _attribute(strategy, theirs) for ours, theirs in attributes.items()}
    is_known = type(strategy) in kinds and name == known
    notes = []
    if not is_known:
        notes.append(
            f"the app's strategy {name} only provides the settings of clients; updates are aggregated by {nearest}"
        )
    if nearest == "FedAdam":
        notes.append("FedAdam here takes larger steps in the first rounds: Flower's corrects the bias of its averages")
    return {"name": nearest, **({"parameters": parameters} if parameters else {})}, notes


def _attribute(strategy: Any, name: str) -> Any:
    older = name.replace("nodes_to_select", "clients_to_keep").replace("nodes", "clients")
    return getattr(strategy, name if hasattr(strategy, name) else older)
