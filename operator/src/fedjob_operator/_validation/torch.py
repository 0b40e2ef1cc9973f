"""Settings of the training that only the loop of a `TorchTrainer` follows."""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.model_traits import model_traits


def torch_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the settings that would have no effect. If a user's trainer does not read one, the job warns."""
    training, trainers = spec.training, [group.trainer for group in spec.client_groups]
    given = {"mixedPrecision": training.mixed_precision, "gradientAccumulation": training.gradient_accumulation}
    if None in trainers and not model_traits(spec.model.name).data_set:
        found = f"is for pretrained models and TorchTrainer, not for the model {spec.model.name}"
    elif any(trainer and trainer.startswith("fedjob_client.flower") for trainer in trainers):
        found = "does not reach the training loop of a Flower app"
    elif differential(spec.privacy, PrivacyUnit.RECORD):
        found = "does not work with differential privacy for records, which has its own training loop"
    else:
        return
    yield from (Problem(f"spec.training.{name}", f"{found}; remove it") for name, value in given.items() if value)
