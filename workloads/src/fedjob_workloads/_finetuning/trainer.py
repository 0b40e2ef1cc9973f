"""Tell a client how to run a pretrained model: check the job, fetch the base, and choose the trainer.

A process downloads and verifies the base once, while it loads the job, so that no round has to wait for that.
`fedjob-client check` describes the job without downloading anything.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from pkgutil import resolve_name
from typing import Final, cast

from typing_extensions import override

from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_client.trainer import TrainerFactory
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.builtin import MODELS, implementation
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.config import ClientConfig, Role
from fedjob_workloads._finetuning.declaration import PretrainedParameters
from fedjob_workloads._finetuning.trainers import bases, libraries
from fedjob_workloads._tables.site.workload import TableWorkload

_FLOAT32_BYTES: Final = 4


class FineTuningTrainerPart(TableWorkload):
    """Answers the client program's questions about a fine-tuning job."""

    has_costly_factory = True

    @override
    def factory(self, config: ClientConfig) -> TrainerFactory:
        _check_job(config)
        name = config.model.name
        settings = read_parameters(
            _parameter_class(name), config.model.parameters, where="model.parameters", error=SettingsError
        )
        libraries.require(libraries.TRAINING, f"model {name}")
        base = bases.verified(settings)
        bases.check_fit(name, model_traits(name).data_set, base)  # a model for texts needs a tokenizer, for example
        base_bytes = _FLOAT32_BYTES * base.num_weights
        sends_whole_base = config.role is Role.TRAINER and settings.lora is None
        if sends_whole_base and base_bytes > config.max_model_bytes:
            raise SettingsError(
                f"model {name}: the base has {base_bytes} bytes in float32, more than {config.max_model_bytes}; "
                "use lora, or raise spec.model.maxBytes and a site's limits.maxModelBytes"
            )
        declaration = implementation(name)
        trainer_class = resolve_name(declaration.trainer)
        return partial(trainer_class, base=base, settings=settings)

    @override
    def check_unloaded(self, site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> list[str] | None:
        from fedjob_workloads._finetuning.consent.check import check_lines  # noqa: PLC0415 - only this command needs it

        return check_lines(site, config, state)


def _check_job(config: ClientConfig) -> None:
    """Raise `SettingsError` if the job's data, algorithm or privacy does not fit a pretrained model."""
    name = config.model.name
    data_set = model_traits(name).data_set
    reads_data = config.role is not Role.SERVER  # a model server only predicts
    if reads_data and config.data.name != data_set:
        raise SettingsError(f"model {name}: needs the data set {data_set}, not {config.data.name}; use another model")
    if not config.traits.trains:
        raise SettingsError(f"model {name}: {config.site_algorithm.name} does not train it; use FedAvg")
    if differential(config.privacy, PrivacyUnit.RECORD):
        raise SettingsError(
            f"model {name}: has no differential privacy for records; use unit Client, or secure aggregation"
        )


def _parameter_class(model: str) -> type[PretrainedParameters]:
    return cast("type[PretrainedParameters]", MODELS[model])


TRAINER: Final = FineTuningTrainerPart()
