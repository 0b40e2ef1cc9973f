"""SCAFFOLD: control variates remove the drift of clients whose data differ.

Local steps pull each client towards the optimum of its own data. A *control variate* estimates that pull: c_i is the
mean gradient of client i in its last training, and c is the weighted mean of all c_i. If c_i = 3 and c = 1, the client
adds c - c_i = -2 to each gradient, and so steps as the whole federation would.

Each client keeps its c_i, in the shapes of the model, and sends only the change. The state has these arrays:

- ``control/NAME``: c for each tensor of the model.
- ``weights``: the weight of each client by index; 0 until it takes part.
- ``total``: the estimated weight of all clients, which is the divisor in c.

Arrays of the model's size are `Tensors`, so that none is in memory as a whole in float64.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, ClassVar, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.tensors import Array, TensorSchema
from fedjob_protocol.algorithms import UPDATE, Algorithm, AlgorithmError, Channel, Mean, Site, State, Totals, Traits
from fedjob_protocol.algorithms._tensors import Tensors
from fedjob_protocol.declaration import ServerLearningRate, built_in
from fedjob_protocol.strategies.strategy import Floats
from fedjob_protocol.wire import Message

CONTROL: Final = "control/"
"""The prefix of c's arrays in the state."""


class ScaffoldParameters(Message):
    """``strategy.parameters`` of Scaffold."""

    server_learning_rate: ServerLearningRate = 1.0


@built_in("Scaffold", ScaffoldParameters)
class Scaffold(ScaffoldParameters, Algorithm):
    """Add c - c_i to each gradient of client i, where c_i is its last mean gradient, and c the mean of all c_i.

    Karimireddy et al., "SCAFFOLD: Stochastic Controlled Averaging for Federated Learning", ICML 2020, Algorithm 1 with
    option II. The paper has the weighting Uniform. With weighting by examples, both means are weighted, and a client
    that has not taken part yet counts with the mean weight of the others.
    """

    traits: ClassVar[Traits] = Traits(keeps_memory=True, needs_sgd=True)

    @override
    def ask(self, state: State) -> Mapping[str, Channel]:
        return {UPDATE: Mean(about="an update of the model"), "control": Mean(about="the change of its mean gradient")}

    @override
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        control = _control(state)

        def read_correction(name: str, begin: int, count: int) -> Array:
            own = np.ravel(site.memory[name])[begin : begin + count] if name in site.memory else 0
            return control.read(name, begin, count) - own

        training = site.train(correction=Tensors(control.schema, read_correction))
        change = {name: np.zeros(update.shape, np.float32) for name, update in training.update.items()}
        for name, size in training.step_sizes.items():
            # The mean corrected gradient, -update / size, is new c_i + (c - old c_i). Less c, that is the change.
            change[name] = np.asarray(-training.update[name] / np.float64(size) - control[name], dtype=np.float32)
            site.memory[name] = site.memory.get(name, 0) + change[name]
        return {UPDATE: training.update, "control": change}

    @override
    def update(self, state: State, totals: Totals) -> State:
        weights = _weights(state, totals)
        previous_total = state.arrays.get("total", 0)
        # A client that has not taken part yet counts with the mean weight of those that have.
        clients_per_known = max(totals.num_clients / np.count_nonzero(weights), 1)
        total = weights.sum() * clients_per_known
        round_weight = sum(totals.weights.values())

        model = Tensors.of(state.model)
        control = _control(state)
        mean_update = Tensors.of(totals[UPDATE])
        mean_change = Tensors.of(totals["control"])

        def read_next_model(name: str, begin: int, count: int) -> Array:
            is_learned = name not in state.statistics  # the means of BatchNorm, for example, are only averaged
            rate = self.server_learning_rate if is_learned else 1.0
            return model.read(name, begin, count) + rate * mean_update.read(name, begin, count)

        def read_next_control(array: str, begin: int, count: int) -> Array:
            name = array.removeprefix(CONTROL)
            # The weighted sum of all c_i, plus this round's changes to it, over the weight of all clients.
            previous_sum = previous_total * control.read(name, begin, count)
            next_control: Floats = (previous_sum + round_weight * mean_change.read(name, begin, count)) / total
            return next_control.astype(np.float32)

        schema = TensorSchema.of(replace(spec, name=CONTROL + spec.name) for spec in control.schema.tensors)
        arrays = Tensors(schema, read_next_control, apart=()).plus({"weights": weights, "total": total})
        return state.replace(model=Tensors(model.schema, read_next_model, apart=state.statistics), arrays=arrays)


def _control(state: State) -> Tensors:
    """Return c by tensor name, read as float64. It is zero before the first round."""
    arrays = Tensors.of(state.arrays)

    def read(name: str, begin: int, count: int) -> Floats:
        if not arrays:
            return np.zeros(count)
        return arrays.read(CONTROL + name, begin, count).astype(np.float64)

    return Tensors(Tensors.of(state.model).schema.as_delta(), read, apart=())


def _weights(state: State, totals: Totals) -> Floats:
    """Return the weight of each client that has taken part. If one changed, c would no longer be the mean."""
    known = state.arrays.get("weights", np.zeros(0))
    highest_index = max(totals.weights)
    num_new = max(highest_index + 1 - len(known), 0)
    weights: Floats = np.pad(known, (0, num_new))
    for client, weight in totals.weights.items():
        if not weight:
            continue
        if weights[client] not in (0, weight):
            change = f"client {client} has the weight {weight}, but had {weights[client]:.0f}"
            remedy = "set spec.strategy.weighting to Uniform"
            raise AlgorithmError(f"Scaffold needs constant weights: {change}; {remedy}")
        weights[client] = weight
    return weights
