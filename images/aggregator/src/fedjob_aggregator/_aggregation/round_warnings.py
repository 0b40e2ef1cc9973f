"""Find signs of a faulty training in the totals of a round, for the job's status.

The aggregator checks them at the commit, since a single client cannot see them, or may not report them in a private
job.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from fedjob_protocol._numerics.grid import Spread
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol.aggregator_api import Cut
from fedjob_protocol.algorithms import UPDATE, State, Totals
from fedjob_protocol.wire import printable

MAX_NAMED_TENSORS: Final = 10


def is_zero_total(totals: Totals) -> bool:
    """Return whether the mean update is zero. Reading ends at the first block that is not."""
    means = [total for total in totals.values.values() if isinstance(total, Tensors)]
    if not means:
        return False
    blocks = (block for mean in means for block in mean.all_blocks())
    return not any(block.any() for block in blocks)


def negative_variances(names: Iterable[str], before: State, totals: Totals, after: Tensors) -> tuple[str, ...]:
    """Return the tensors that the strategy has made negative, although plain averaging would not have.

    ``names`` are the tensors that may be variances, such as those of a normalisation layer.
    """
    mean = totals.values.get(UPDATE)
    if not isinstance(mean, Tensors):
        return ()
    negative = (name for name in names if name in after and (after[name] < 0).any())
    due_to_strategy = [printable(name) for name in negative if (before.model[name] + mean[name] >= 0).all()]
    return tuple(due_to_strategy[:MAX_NAMED_TENSORS])


def largest_cut(spreads: Mapping[str, Spread]) -> Cut | None:
    """Return the tensor whose grid has cut most off the updates, if the round had shared grids."""
    if not spreads:
        return None
    name = max(spreads, key=lambda tensor: spreads[tensor].cut_share)
    return Cut(tensor=printable(name), share=round(spreads[name].cut_share, 4))
