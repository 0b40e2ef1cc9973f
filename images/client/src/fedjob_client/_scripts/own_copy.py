"""Tell whether a script without ``torch.optim`` continues from its own copy of the weights, by repeating a pass.

A pass is *suspect* if it moves on, and ends nearer to the client's last result than to the global model. So does a
right one near convergence, but no closed-form fit, and none of a single client. Only the first one is repeated.
"""

from collections.abc import Callable, Iterable
from typing import Final

import numpy as np

from fedjob_client._scripts.messages import Change
from fedjob_client.trainer import Params
from fedjob_protocol._numerics.halves import steps_of, widened

MODEL_IGNORED: Final = (
    "the script continues from its own copy of the weights, so it loses the global model; train the model as each pass "
    "gets it, and if the optimizer holds weights, as Lookahead does, create it or clear its state in each pass"
)
NUDGE: Final = 1e-3
"""The share of the update by which the first repetition starts further on."""
MAX_VALUES: Final = 1 << 24
"""Of a larger model only the smallest tensors are changed, since that takes copies."""


def suspect_tensors(change: Change, last: Params) -> list[str]:
    """Return the trained tensors that aggregation has changed, if the pass is suspect. ``last`` may be unknown."""
    names = [name for name in change.end if _distance(change.start, change.end, [name]) > 0]
    if not last:
        return names
    names = [name for name in names if not np.allclose(change.start[name], last[name], rtol=1e-5, atol=1e-8)]
    update = _distance(change.start, change.end, names)
    return names if 0.01 * update < _distance(last, change.end, names) < update else []


def ignores_model(params: Params, change: Change, names: list[str], repeat: Callable[..., Params]) -> bool:
    """Return whether a pass depends on earlier ones, and not on the global model. Most scripts take one repetition.

    ``repeat`` runs the pass from some model, and returns the samples of its end.
    """
    names = sorted(names, key=lambda name: params[name].size)
    sizes = np.cumsum([params[name].size for name in names])
    names = names[: max(int((sizes <= MAX_VALUES).sum()), 1)]
    nudge = NUDGE * _distance(change.start, change.end, names)
    nudged = {name: widened(params[name]) + NUDGE * steps_of(change.delta[name], params[name]) for name in names}
    effect = _distance(repeat({**params, **nudged}), change.end, names)
    has_effect = effect > 0.01 * nudge
    if has_effect and effect <= 2 * nudge:
        return False
    # A larger effect may come from a copy outside `keep`, and no effect from one in it. Either would show here.
    if _distance(repeat(params, has_state=has_effect), change.end, names) <= 0.01 * nudge:
        return False
    # So would unseeded random numbers, or a solver that forgets its start. But those cannot begin with NaN.
    spoiled = {name: np.full_like(nudged[name], np.nan) for name in names}
    return _distance(repeat({**params, **spoiled}, spoils=True), change.end, names) <= 8 * effect + nudge


def _distance(first: Params, second: Params, names: Iterable[str]) -> float:
    with np.errstate(all="ignore"):
        return float(np.sqrt(sum(np.square(first.get(name, np.nan) - second[name]).sum() for name in names)))
