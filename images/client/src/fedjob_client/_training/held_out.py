"""Count the held-out examples of a client's last evaluation. The job weights the client's metrics by that number."""

from fedjob_client._adapter import adapter_within
from fedjob_client._training.wrappers import inner_trainer
from fedjob_client.data.dataset import Dataset
from fedjob_client.trainer import Trainer


def held_out_examples(trainer: Trainer) -> int | None:
    """Return the number of examples in the last evaluation; ``None`` if it cannot be known.

    A trainer may state it as ``num_test_examples``, and a `TorchTrainer` counts its test loader. Otherwise it is the
    size of the test split that the trainer has loaded, if all data sets among its attributes agree on that.
    """
    for count in (getattr(trainer, "num_test_examples", None), adapter_within(trainer).test_examples):
        if count is not None:
            return int(count)
    attributes = getattr(inner_trainer(trainer), "__dict__", {})
    splits = (value.loaded_test for value in attributes.values() if isinstance(value, Dataset))
    counts = {len(split) for split in splits if split is not None}
    return counts.pop() if len(counts) == 1 else None
