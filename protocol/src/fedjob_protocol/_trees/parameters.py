"""The settings of boosted trees. Each round adds one tree, or with more than two classes one for each."""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol.wire import Message, Number, Whole

TREES: Final = "trees"
"""The name of the model."""
BOOSTING: Final = "Boosting"
"""The name of its algorithm."""
TRAINING_LOSS: Final = "trainingLoss"
"""A note of the state: the mean log loss or squared error of the training rows, before the last round's trees."""


class TreeParameters(Message):
    """``model.parameters`` of ``trees``."""

    depth: Annotated[int, Whole(1, 10)] = 6
    """The most splits from the root to a leaf."""
    learning_rate: Annotated[Number, Field(gt=0, le=1)] = 0.1
    """The factor of each tree's values."""
    min_leaf_rows: Annotated[int, Whole(1, 1_000_000_000)] = 10
    """The fewest training rows of a leaf, over all sites."""
    l2: Annotated[Number, Field(ge=0, le=1e9)] = 1.0
    """The penalty on the squares of the leaves' values, which XGBoost calls lambda."""
    bins: Annotated[int, Whole(2, 255)] = 255
    """The most intervals into which a column of numbers is divided."""
