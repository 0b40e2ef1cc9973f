"""Warn that clipping can undo class weights, in a training with differential privacy for records.

A weight enlarges the gradient of a rare class's example, and clipping cuts it back to ``clipNorm``. Whether that
happens depends on the examples, which are secret, so the training loops warn whenever the weights differ.
"""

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
