"""Decide by the policy alone which pretrained model a job may load. Nothing is downloaded or opened."""

from collections.abc import Mapping
from typing import Any

from pydantic.alias_generators import to_camel

from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._policy.base_list import ListedBase
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.bases import matching_base
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol.config import ClientConfig, ModelConfig


def tuned_data_set(config: ClientConfig) -> str | None:
    """Return the data set of a job's built-in pretrained model; ``None`` for any other job."""
    return None if config.trainer else model_traits(config.model.name).data_set


def base_in_words(model: ModelConfig) -> str:
    """Return the base and the revision that a job names."""
    base, revision = model.parameters.get("base"), model.parameters.get("revision")
    return f"{base}@{revision}" if revision else str(base)


def listed_base(site: SitePolicy, model: ModelConfig) -> ListedBase:
    """Return the entry that allows a job's base; raise `RefusedError` if there is none."""
    base, revision = model.parameters.get("base"), model.parameters.get("revision")
    entries = {each.stated: each for each in site.bases}
    if (found := matching_base(entries, base, revision)) is None:
        where = "the site's policy" if site.is_complete else "a policy, and start the client with --site"
        raise RefusedError(f"bases: {quote(base_in_words(model))} is not allowed here; list it in {where}")
    return entries[found]


def permitted_model(site: SitePolicy, model: ModelConfig) -> ModelConfig:
    """Return a pretrained model with the site's revision or folder; raise `ClientError`."""
    entry = listed_base(site, model)
    settings = read_parameters(MODELS[model.name], model.parameters, where="model.parameters", error=SettingsError)
    _check_sizes(site, settings.model_dump(by_alias=True))
    given = dict(model.parameters)
    if entry.revision is not None:
        given["revision"] = entry.revision
    if entry.folder is None:
        return model.model_copy(update={"parameters": given})
    if given.get("digest") is None:
        found = f"the site has its own copy of {entry.name}, which only a digest can verify"
        raise RefusedError(f"bases: {found}; set model.parameters.digest, as fedjob init does")
    return model.model_copy(update={"parameters": given | {"base": entry.folder}})


def _check_sizes(site: SitePolicy, settings: Mapping[str, Any]) -> None:
    """Bound the settings with which a job decides how much memory a training needs."""
    asked = {**settings, "loraRank": (settings.get("lora") or {}).get("rank")}
    for name in ("image_size", "max_length", "lora_rank"):
        key, most = to_camel(name), getattr(site.limits, name)
        if (asked.get(key) or 0) > most:
            raise RefusedError(f"limits.{key}: {asked[key]} is more than {most}; lower it, or raise the site's limit")
