"""Read the numbers of the classes from a model of transformers, so that the job can compare its clients'."""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob_client._lifecycle.class_numbers import classes_in


def labels_of(model: Any, loaders: Sequence[Any]) -> dict[str, int] | None:
    """Return the first ``config.label2id`` in a model, unless its data sets number their classes themselves."""
    if any(classes_in(getattr(loader, "dataset", None)) for loader in loaders):
        return None
    for layer in model.modules():
        labels = getattr(getattr(layer, "config", None), "label2id", None)
        if not isinstance(labels, Mapping):
            continue
        # The library's own tutorials write the numbers as texts.
        numbers = {str(name): int(number) for name, number in labels.items() if str(number).isdecimal()}
        has_names = any(name != f"LABEL_{number}" for name, number in numbers.items())
        return numbers if has_names else None
    return None
