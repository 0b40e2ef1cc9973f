"""Describe the initial model of any trainer: its statistics, and the tensors that may be undeclared variances.

The aggregator takes the plain mean of statistics, since a server's optimizer could make a variance negative. The client
that creates the initial model sends this description with it.
"""

from collections import Counter
from fnmatch import fnmatchcase
from typing import Any

from fedjob_client._adapter import adapter_within
from fedjob_client._remote.pieces import pieces
from fedjob_client.errors import TrainerError
from fedjob_client.trainer import Params, Trainer
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.tensor_description import MAX_POSSIBLE_VARIANCES, ModelDescription, statistics_among


def described(trainer: Trainer, params: Params) -> ModelDescription | None:
    """Return the description, if there is anything to tell; raise `TrainerError` for a wrong ``statistic_tensors``."""
    describe_tensors = getattr(trainer, "describe_tensors", lambda: None)  # only some trainers have it
    description: ModelDescription | None = describe_tensors()
    statistics = statistics_among(params, description)
    variances = []
    patterns = getattr(trainer, "statistic_tensors", None)
    if patterns is not None:
        statistics |= _declared(patterns, params)
    else:
        learned = adapter_within(trainer).learned_tensors()
        variances = _possible_variances(params, statistics.union(learned))
        if not variances:
            return description
    fields = {"statistics": tuple(sorted(statistics)), "possible_variances": tuple(variances) or None}
    return (description or ModelDescription()).model_copy(update=fields)


def _declared(patterns: Any, params: Params) -> set[str]:
    """Return the tensors that match a trainer's ``statistic_tensors``."""
    is_collection = isinstance(patterns, list | tuple | set | frozenset)
    if not is_collection or not all(isinstance(pattern, str) for pattern in patterns):
        raise TrainerError(f"statistic_tensors is {patterns!r}; write a list of tensor names or patterns, as strings")
    names: set[str] = set()
    for pattern in patterns:
        matches = [name for name in params if name == pattern or fnmatchcase(name, pattern)]
        if not matches:
            raise TrainerError(
                f"statistic_tensors: {pattern!r} matches none of the shared tensors {shortened(list(params), 10)}"
            )
        names.update(matches)
    return names


def _possible_variances(params: Params, known: frozenset[str]) -> list[str]:
    """Return the vectors without a negative value that have a partner of their shape, as a variance has its mean."""
    shapes = Counter(array.shape for array in params.values())
    names = []
    for name, array in params.items():
        is_vector = array.squeeze().ndim <= 1
        has_partner = shapes[array.shape] > 1
        if name in known or not is_vector or not has_partner:
            continue
        is_zero = not any(piece.any() for piece in pieces(array))  # then it is probably a bias or a mean
        if not is_zero and all(piece.min() >= 0 for piece in pieces(array)):
            names.append(name)
    return names[:MAX_POSSIBLE_VARIANCES]
