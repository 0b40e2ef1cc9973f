"""Warn that clipping can undo class weights. Whether it does depends on the examples, which are secret."""

import logging
from functools import lru_cache

_log = logging.getLogger(__name__)


@lru_cache(maxsize=16)  # once, not in every round
def warn_of_clipping(largest: float) -> None:
    """Warn of unequal weights, of which the ``largest`` multiplies an example's gradient."""
    _log.warning(
        "privacy.differential: clipping can undo class weights; use at least %.3g times the clipNorm that the "
        "gradients need without weights, and check the recall of rare classes",
        largest,
    )
