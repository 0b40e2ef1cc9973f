"""Read the ``pyproject.toml`` of a Flower app, and build the spec that all its jobs share.

Both ``fedjob run DIR`` and ``fedjob init --flower`` begin here. The file names the `ServerApp` and the `ClientApp`,
their run config, and the number of *supernodes*, which is Flower's word for clients.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from flwr.common.config import get_fused_config_from_dir, get_project_config, parse_config_args

from fedjob_client.flower._arrays import order_of
from fedjob_client.flower._replies import EXAMPLES
from fedjob_client.flower._strategies import Translation
from fedjob_client.flower._takeover import SUPERNODES, Start


@dataclass(frozen=True, slots=True, kw_only=True)
class Project:
    """A Flower app."""

    name: str
    apps: Mapping[str, str]
    """The import paths of ``serverapp`` and ``clientapp``."""
    config: Mapping[str, Any]
    supernodes: int | None

    def spec(self, clients: int | None = None, **parameters: Any) -> dict[str, Any]:
        """Return the spec of a job of one round; ``parameters`` of the model are left out if they are empty."""
        filled = {name: value for name, value in parameters.items() if value}
        replicas = clients or self.supernodes or SUPERNODES
        return {
            "rounds": 1,
            "model": {"name": "flower", "parameters": {**self.apps, "config": self.config, **filled}},
            "data": {"name": "flower", "partition": {"scheme": "IID"}},
            "clientGroups": [{"name": "clients", "replicas": replicas, "trainer": "fedjob_client.flower:App"}],
            "evaluation": {"modes": ["Clients"]},
        }

    def spec_of(self, found: Start, translation: Translation, clients: int, **parameters: Any) -> dict[str, Any]:
        """Return the spec for the strategy that the app has started with ``found``, and its counterpart in fedjob."""
        strategy = translation.strategy
        weights_by_examples = translation.weight_key in EXAMPLES
        spec = self.spec(
            clients,
            order=order_of(found.arrays or ()),
            weightKey=None if weights_by_examples else translation.weight_key,
            unweighted=strategy["name"] in {"Median", "TrimmedMean", "Krum"} or strategy.get("weighting") == "Uniform",
            **parameters,
        )
        return spec | {"rounds": found.rounds, "strategy": strategy}


def read_project(folder: Path, run_config: Sequence[str]) -> Project:
    """Read an app, with overrides as for `flwr run --run-config`."""
    project = get_project_config(folder)
    flower = project["tool"]["flwr"]
    federations = flower.get("federations", {})
    default_federation = federations.get(federations.get("default"), {})
    supernodes = default_federation.get("options", {}).get("num-supernodes")
    # One at a time: of a.b=1 and a.c=2 in two options, Flower's parser keeps only the last.
    overrides = {name: value for text in run_config for name, value in parse_config_args([text]).items()}
    return Project(
        name=project["project"]["name"],
        apps=flower["app"]["components"],
        config=get_fused_config_from_dir(folder, overrides),
        supernodes=None if supernodes is None else int(supernodes),
    )
