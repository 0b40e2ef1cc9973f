"""Builders for client tests."""

import math
from functools import partial
from typing import Any

import numpy as np

from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.trainer import ClientContext
from fedjob_protocol.config import ClientConfig, DataConfig, ModelConfig, PartitionConfig, PartitionScheme, Role


def a_config(**values: Any) -> ClientConfig:
    """Build a client config; the default trains softmax regression on digits."""
    plain = {
        "job_uid": "job-1",
        "job_name": "digits",
        "name": "clients-0",
        "model": {"name": "softmax"},
        "data": {"name": "digits"},
    }
    return ClientConfig.model_validate(plain | values)


def a_context(
    *,
    model: str = "mlp",
    data: str = "digits",
    index: int = 0,
    clients: int | None = None,
    seed: int = 7,
    role: Role = Role.TRAINER,
    path: str | None = None,
    **parameters: Any,
) -> ClientContext:
    """Build a client context, with a Dirichlet partition if ``clients`` is given."""
    partition = None
    if clients is not None:
        partition = PartitionConfig(scheme=PartitionScheme.DIRICHLET, index=index, count=clients, alpha=0.5, seed=seed)
    return ClientContext(
        index=index,
        name=f"clients-{index}",
        group="clients",
        seed=seed,
        model=ModelConfig(name=model, parameters=parameters),
        data=DataConfig(name=data, path=path, partition=partition),
        role=role,
    )


def a_classification(
    *, examples: int = 40, features: int = 5, classes: int = 3, image: tuple[int, int, int] | None = None
) -> Dataset:
    """Build random features, or flattened random images, with random labels."""
    generator = np.random.default_rng(1)

    def split(count: int) -> Split:
        size = (count, features if image is None else math.prod(image))
        x = generator.normal(size=size).astype(np.float32) if image is None else generator.random(size, np.float32)
        return Split(x=x, y=generator.integers(0, classes, size=count), image=image)

    return Dataset.of(split(examples), split(20), num_classes=classes)


some_images = partial(a_classification, image=(6, 5, 2))


def a_regression(*, examples: int = 40, features: int = 3) -> Dataset:
    """Build random features and targets that depend on them."""
    generator = np.random.default_rng(1)

    def split(count: int) -> Split:
        x = generator.uniform(-5, 5, size=(count, features))
        return Split(x=x, y=x @ np.arange(1, features + 1) - 2 + generator.normal(size=count))

    return Dataset.of(split(examples), split(20), num_classes=None)
