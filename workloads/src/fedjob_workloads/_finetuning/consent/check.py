"""Try a fine-tuning job on a site's files for ``fedjob-client check``, without loading the job.

Loading would download its base, the pretrained model, before anybody has approved that. So the check reads only the
site's examples, and verifies the base only if the site has its own copy.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import cast

from fedjob_agent._checks.member import round_lines
from fedjob_client._datasets.downloads import local_data
from fedjob_client._differential.support import check_settings
from fedjob_client._policy.job_policy import trains_in_pod
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import ClientContext
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import ClientConfig, ModelConfig
from fedjob_workloads._finetuning.consent.description import tuning_in_words
from fedjob_workloads._finetuning.declaration import PretrainedParameters
from fedjob_workloads._finetuning.trainers import libraries
from fedjob_workloads._finetuning.trainers.bases import verified
from fedjob_workloads._tables.checks.site_check import survey_lines
from fedjob_workloads._tables.site.example_trainer import ExampleTrainer
from fedjob_workloads._tables.site.site_rules import guard_rows


def check_lines(site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> list[str]:
    """Describe the base and the examples; raise `ClientError`. ``state`` finds the site's state directory."""
    if not trains_in_pod(site):
        libraries.require(libraries.TRAINING, f"model {config.model.name}")
    check_settings(config)
    trainer = _surveyed_examples(site, config, state)
    return [
        *_base_lines(site, config.model),
        "sent of the base model: a hash of its digest",
        *survey_lines(config, trainer, lambda table: table.summary(Question())),
        *round_lines(config, trainer),
    ]


def _surveyed_examples(site: SitePolicy, config: ClientConfig, state: Callable[[], Path]) -> ExampleTrainer:
    """Read a job's images or texts under the site's rules, without creating its model; raise `ClientError`."""
    assert site.statistics is not None
    config = config.model_copy(update={"data": local_data(config.data)})
    context = ClientContext(
        index=config.index,
        name=config.name,
        group=config.group,
        seed=config.seed,
        model=config.model,
        data=config.data,
        is_member=True,
        disclosure=site.statistics,
    )
    trainer = ExampleTrainer(config, context, BuiltinTrainer.from_context, site.statistics)
    guard_rows(site, config, context, trainer, state(), is_trial=True)
    return trainer


def _base_lines(site: SitePolicy, model: ModelConfig) -> Iterator[str]:
    """Describe the model. If the site has a copy of the base, its policy has already put that folder into ``base``."""
    local_copy = next((base for base in site.bases if base.folder == model.parameters["base"]), None)
    if local_copy is None:
        yield from tuning_in_words(model)
        yield "The base was not downloaded, so it is not verified."
        return
    settings = cast("PretrainedParameters", MODELS[model.name].model_validate(model.parameters))
    verified(settings)  # raises if the files have another digest
    as_requested = ModelConfig(name=model.name, parameters={**model.parameters, "base": local_copy.name})
    yield from tuning_in_words(as_requested)
    yield f"The folder {local_copy.folder} has that digest."
