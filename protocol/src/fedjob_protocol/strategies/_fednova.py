"""FedNova: a client that takes more steps does not pull the model further.

A client's *step size* is its learning rate times its number of steps, adjusted for momentum. Its *direction* is its
update divided by that size. Take two clients of equal weight whose updates are 1 and -4, after step sizes of 1 and 4.
FedAvg moves the model by -1.5, towards the busier client. Their directions are 1 and -1, so FedNova leaves it in place.

Each client runs `contribute`; the aggregator runs `update` on the means of both channels.
"""

from collections.abc import Mapping
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.tensors import Array
from fedjob_protocol.algorithms import Algorithm, Channel, Mean, Site, State, Totals, Traits
from fedjob_protocol.algorithms._tensors import Tensors
from fedjob_protocol.declaration import built_in

SMALLEST_SIZE: Final = 2.0**-20
"""The least step size that is sent. A much smaller one would be rounded to 0, which means a tensor without steps."""


@built_in("FedNova")
class FedNova(Algorithm):
    """Divide each update by its client's total step size, and multiply their mean by the mean step size.

    Wang et al., "Tackling the Objective Inconsistency Problem in Heterogeneous Federated Optimization", NeurIPS 2020,
    with tau_eff = sum of p_i |a_i|, for SGD with or without momentum. Tensors that no optimizer moves are averaged.
    """

    traits = Traits(needs_sgd=True)

    @override
    def ask(self, state: State) -> Mapping[str, Channel]:
        return {
            "direction": Mean(about="an update of the model, divided by the size of its steps"),
            "size": Mean(len(state.model), about="the size of its steps"),
        }

    @override
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        training = site.train()
        sizes = {name: max(size, SMALLEST_SIZE) for name, size in training.step_sizes.items()}
        direction = {}
        for name, update in training.update.items():
            with np.errstate(over="ignore"):  # infinite values are refused when the update is added
                direction[name] = np.asarray(update / np.float64(sizes.get(name, 1)), dtype=np.float32)
        return {"direction": direction, "size": [sizes.get(name, 0) for name in state.model]}

    @override
    def update(self, state: State, totals: Totals) -> State:
        model = Tensors.of(state.model)
        mean_direction = Tensors.of(totals["direction"])
        mean_sizes = dict(zip(state.model, totals["size"], strict=True))

        def read_next_model(name: str, begin: int, count: int) -> Array:
            size = np.float64(mean_sizes[name] or 1)  # the direction of a tensor without steps is its update
            return model.read(name, begin, count) + size * mean_direction.read(name, begin, count)

        return state.replace(model=Tensors(model.schema, read_next_model))
