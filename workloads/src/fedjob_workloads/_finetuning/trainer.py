"""Choose the trainer of a pretrained model, and fetch its base once for a process."""

from functools import partial
from pkgutil import resolve_name
from typing import cast

from fedjob_client._datasets.parameters import read_parameters
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import TrainerFactory
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODELS, implementation
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.config import ClientConfig, Role
from fedjob_workloads._finetuning.declaration import PretrainedParameters
from fedjob_workloads._finetuning.trainers import bases, libraries


def pretrained_factory(config: ClientConfig) -> TrainerFactory:
    """Return the factory of a job's trainer. Download and imports take their time now, and not in a round.

    Raises:
        ClientError: The job cannot work, a library is missing, or the base cannot be used.
    """
    name, data_set = config.model.name, model_traits(config.model.name).data_set
    if config.role is not Role.SERVER and config.data.name != data_set:
        raise SettingsError(f"model {name}: needs the data set {data_set}, not {config.data.name}; use another model")
    if not config.traits.trains:
        raise SettingsError(f"model {name}: {config.site_algorithm.name} does not train it; use FedAvg")
    if differential(config.privacy, PrivacyUnit.RECORD):
        raise SettingsError(
            f"model {name}: has no differential privacy for records; use unit Client, or secure aggregation"
        )
    kind = cast("type[PretrainedParameters]", MODELS[name])
    settings = read_parameters(kind, config.model.parameters, where="model.parameters", error=SettingsError)
    libraries.require(libraries.TRAINING, f"model {name}")
    base = bases.verified(settings)
    bases.check_fit(name, data_set, base)
    if config.role is Role.TRAINER and settings.lora is None and 4 * base.num_weights > config.max_model_bytes:
        raise SettingsError(
            f"model {name}: the base has {4 * base.num_weights} bytes in float32, more than {config.max_model_bytes}; "
            "use lora, or raise spec.model.maxBytes and a site's limits.maxModelBytes"
        )
    return partial(resolve_name(implementation(name).trainer), base=base, settings=settings)
