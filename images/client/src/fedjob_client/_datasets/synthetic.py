"""Synthetic data sets with known parameters.

``synthetic-linear``: every feature is uniform in (-5, 5), ``y = 3.5 · (x1 + … + xd) + 2.0 + noise``, the noise normal
with standard deviation 0.5. ``synthetic-logistic``: the same features, ``y`` is 1 with probability
``sigmoid(1.5 · (x1 + … + xd) - 0.75)`` and 0 otherwise.

Parameters: ``numSamples`` (1000), ``numTestSamples`` (1000), ``features`` (1), ``noise`` (0.5; linear only), ``w`` and
``b``.

Without a partition every client has its own ``numSamples`` examples, which depend on the job's seed and its index. With
one, they depend on the job's seed and are divided. The held-out examples depend on the job's seed alone.
"""

from collections.abc import Callable
from functools import partial
from typing import Annotated, Final, TypeAlias

import numpy as np
from pydantic import Field

from fedjob_client.data.dataset import Source, Split, random_generator
from fedjob_client.errors import DataError
from fedjob_protocol.config import DataConfig
from fedjob_protocol.declaration import built_in
from fedjob_protocol.wire import Message

X_RANGE: Final = 5.0
MAX_ELEMENTS: Final = 1 << 28
"""Largest ``numSamples * features``: 2 GiB of float64."""
TRAIN_STREAM: Final = 1
TEST_STREAM: Final = 2
"""The streams keep the random numbers of training and held-out examples apart."""

Samples: TypeAlias = Annotated[int, Field(ge=1, le=100_000_000)]
Weight: TypeAlias = Annotated[float, Field(ge=-1e6, le=1e6)]


class SyntheticParameters(Message):
    """``data.parameters`` of all synthetic data sets."""

    num_samples: Samples = 1000
    """Number of training examples."""
    num_test_samples: Samples = 1000
    """Number of held-out examples."""
    features: int = Field(default=1, ge=1, le=100_000)
    """Number of features of each example."""

    @property
    def generated_bytes(self) -> int:
        """Size of all examples, which a site limits."""
        return (self.num_samples + self.num_test_samples) * (self.features + 1) * 8  # features and y, in float64


class LinearDataParameters(SyntheticParameters):
    """``data.parameters`` of ``synthetic-linear``."""

    noise: float = Field(default=0.5, ge=0, le=1e6)
    """Standard deviation of the noise that is added to each value."""
    w: Weight = 3.5
    """True weight of every feature."""
    b: Weight = 2.0
    """True intercept."""


class LogisticDataParameters(SyntheticParameters):
    """``data.parameters`` of ``synthetic-logistic``."""

    w: Weight = 1.5
    """True weight of every feature."""
    b: Weight = -0.75
    """True intercept."""


@built_in("synthetic-linear", LinearDataParameters)
def synthetic_linear(config: DataConfig, settings: LinearDataParameters, seed: int, index: int) -> Source:
    """Generate examples with y = w (x1 + x2 + …) + b + noise."""
    return _source(config, seed, index, settings, partial(linear_examples, settings), num_classes=None)


@built_in("synthetic-logistic", LogisticDataParameters)
def synthetic_logistic(config: DataConfig, settings: LogisticDataParameters, seed: int, index: int) -> Source:
    """Generate examples with P(y = 1) = sigmoid(w (x1 + x2 + …) + b)."""
    return _source(config, seed, index, settings, partial(logistic_examples, settings), num_classes=2)


def linear_examples(settings: LinearDataParameters, count: int, generator: np.random.Generator) -> Split:
    """Return examples of a linear relation."""
    x = generator.uniform(-X_RANGE, X_RANGE, size=(count, settings.features))
    noise = generator.normal(0.0, settings.noise, size=count)
    return Split(x=x, y=x.sum(axis=1) * settings.w + settings.b + noise)


def logistic_examples(settings: LogisticDataParameters, count: int, generator: np.random.Generator) -> Split:
    """Return examples of two classes."""
    x = generator.uniform(-X_RANGE, X_RANGE, size=(count, settings.features))
    logits = x.sum(axis=1) * settings.w + settings.b
    probability = np.exp(-np.logaddexp(0.0, -logits))  # the sigmoid, without overflow
    return Split(x=x.astype(np.float32), y=(generator.random(count) < probability).astype(np.int64))


def _source(
    config: DataConfig,
    seed: int,
    index: int,
    settings: SyntheticParameters,
    make: Callable[[int, np.random.Generator], Split],
    num_classes: int | None,
) -> Source:
    if max(settings.num_samples, settings.num_test_samples) * settings.features > MAX_ELEMENTS:
        raise DataError(f"data.parameters: numSamples * features is more than {MAX_ELEMENTS}")
    has_own_examples = config.partition is None
    client_key = (index,) if has_own_examples else ()
    return Source(
        train=lambda: make(settings.num_samples, random_generator(seed, TRAIN_STREAM, *client_key)),
        test=lambda: make(settings.num_test_samples, random_generator(seed, TEST_STREAM)),
        count_classes=lambda: num_classes,
        depends_on_index=has_own_examples,
    )
