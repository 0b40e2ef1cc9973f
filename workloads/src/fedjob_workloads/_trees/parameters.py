"""The settings of boosted trees, which a manifest gives in ``model.parameters``, and the names of model and algorithm.

The number of trees is no setting here: each round adds one, or with more than two classes one for each. This module
must not import NumPy, since the operator uses it.
"""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol.wire import Message, Number, Whole

TREES: Final = "trees"
"""The name of the model."""
BOOSTING: Final = "Boosting"
"""The name of the algorithm that grows the trees."""
TRAINING_LOSS: Final = "trainingLoss"
"""A note of the state: the mean log loss or squared error of the training rows, before the last round's trees."""


class TreeParameters(Message):
    """``model.parameters`` of ``trees``."""

    depth: Annotated[int, Whole(1, 10)] = 6
    """Maximum number of splits from the root of a tree to a leaf (Boosting)."""
    learning_rate: Annotated[Number, Field(gt=0, le=1)] = 0.1
    """Factor by which the values of each new tree are multiplied (Boosting)."""
    min_leaf_rows: Annotated[int, Whole(1, 1_000_000_000)] = 10
    """Minimum number of training rows in a leaf, over all sites (Boosting)."""
    l2: Annotated[Number, Field(ge=0, le=1e9)] = 1.0
    """L2 penalty on the values of the leaves, which XGBoost calls lambda (Boosting)."""
    bins: Annotated[int, Whole(2, 255)] = 255
    """Maximum number of intervals into which a numeric column is divided (Boosting)."""
