"""A site's rules for fine-tuning: which pretrained model a job may load, from where, and with which sizes.

A policy lists the allowed bases in ``bases``, each with an optional revision and an optional folder that holds the
site's own copy. ``terms.bases`` maps each entry to that folder or to ``None``.

A site applies these rules, and the coordinator uses them to foresee a refusal. They download and open nothing.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._codes.errors import quote
from fedjob_protocol._federation.bases import matching_base, split_base
from fedjob_protocol._policy.method_rules import alternatives
from fedjob_protocol._policy.terms import Consents, Objection, SiteTerms
from fedjob_protocol._policy.workload import AuditFields, WorkloadPolicy, model_settings
from fedjob_protocol._tables.summary import TEXTS
from fedjob_protocol.config import ClientConfig, ModelConfig
from fedjob_workloads._finetuning.consent.description import OUTPUTS, REPEATS_TEXTS, base_in_words, tuning_in_words

MAX_AUDITED_BASE: Final = 300
"""Characters of a base that every line of the audit log repeats; a refused job may name anything."""


class FineTuningPolicy(WorkloadPolicy):
    """The policy for jobs with a built-in pretrained model."""

    outputs = OUTPUTS

    @override
    def size_objections(self, job: ClientConfig) -> Iterable[Objection]:
        return ()  # the layers are those of a base that the site has listed

    @override
    def max_model_bytes(self, job: ClientConfig) -> int:
        return job.max_model_bytes

    @override
    def model_objections(self, job: ClientConfig, terms: SiteTerms) -> Iterator[Objection]:
        model = job.model
        entry = _matching_entry(model, terms)
        if entry is None:
            base = base_in_words(model)
            message = f"bases: {quote(base)} is not allowed here; list it in {terms.policy_in_words}"
            yield Objection(message, alternatives(base, list(terms.bases)))
            return
        settings = model_settings(model)
        if isinstance(settings, Objection):
            yield settings
            return
        yield from _memory_objections(settings.model_dump(by_alias=True), terms.limits)
        has_local_copy = terms.bases[entry] is not None
        if has_local_copy and model.parameters.get("digest") is None:
            name, _ = split_base(entry)
            problem = f"the site has its own copy of {name}, which only a digest can verify"
            yield Objection(f"bases: {problem}; set model.parameters.digest, as fedjob init does")
        elif _takes_newest(entry, terms) and model.parameters.get("revision") and not model.parameters.get("digest"):
            problem = f"the site loads the newest revision of {entry}, which only a digest can compare with the job's"
            remedy = "set model.parameters.digest, as fedjob init does, or list NAME@REVISION in the site's policy"
            yield Objection(f"bases: {problem}; {remedy}")

    @override
    def site_model(self, job: ClientConfig, terms: SiteTerms) -> ModelConfig:
        """Return the model as this site loads it: at the policy's revision, and from the site's copy if it has one."""
        entry = _matching_entry(job.model, terms)
        assert entry is not None
        parameters = dict(job.model.parameters)
        _, revision = split_base(entry)
        if revision is not None:
            parameters["revision"] = revision
        elif _takes_newest(entry, terms):
            parameters.pop("revision", None)
        if folder := terms.bases[entry]:
            parameters["base"] = folder
        return job.model.model_copy(update={"parameters": parameters})

    @override
    def needed_folders(self, job: ClientConfig, terms: SiteTerms) -> dict[str, str]:
        if folder := _local_copy(job.model, terms):
            return {folder: f"bases: the site's copy of {base_in_words(job.model)} is absent"}
        return {}

    @override
    def purpose(self, job: ClientConfig, aim: str, terms: SiteTerms | None) -> Iterator[str]:
        yield from tuning_in_words(job.model)
        if terms is None:
            return
        if folder := _local_copy(job.model, terms):
            yield f"This site loads it from {folder}."
        else:
            yield "This site downloads it once the job is approved."

    @override
    def sent(self, job: ClientConfig, consents: Consents) -> Iterator[str]:
        return OUTPUTS.lines(job)

    @override
    def audit_fields(self, job: ClientConfig) -> AuditFields:
        return AuditFields(every_line={"base": base_in_words(job.model)[:MAX_AUDITED_BASE]})

    @override
    def audited_choices(self, asked: ModelConfig, loaded: ModelConfig) -> dict[str, Any]:
        if loaded.parameters["base"] == asked.parameters["base"]:
            return {}
        return {"baseFolder": loaded.parameters["base"]}

    @override
    def data_warnings(self, data_format: str, *, has_label: bool) -> Iterator[str]:
        if data_format == TEXTS and not has_label:
            yield f"without a label, these texts are for language models. {REPEATS_TEXTS}"


def _matching_entry(model: ModelConfig, terms: SiteTerms) -> str | None:
    """Return the entry of the policy's ``bases`` that allows a model's base."""
    return matching_base(terms.bases, model.parameters.get("base"), model.parameters.get("revision"))


def _takes_newest(entry: str, terms: SiteTerms) -> bool:
    """Return whether an entry stands for the newest commit of the base's main branch.

    A job must not choose another: anybody can add a commit to a model on the hub, by proposing a change.
    """
    _, revision = split_base(entry)
    return revision is None and terms.bases[entry] is None


def _local_copy(model: ModelConfig, terms: SiteTerms) -> str | None:
    """Return the folder with the site's own copy of a model's base."""
    entry = _matching_entry(model, terms)
    return None if entry is None else terms.bases[entry]


def _memory_objections(settings: Mapping[str, Any], limits: Mapping[str, int]) -> Iterator[Objection]:
    """Bound the settings with which a job decides how much memory a training needs."""
    lora = settings.get("lora") or {}
    sizes = {
        "imageSize": settings.get("imageSize"),
        "maxLength": settings.get("maxLength"),
        "loraRank": lora.get("rank"),
    }
    for name, size in sizes.items():
        if size is not None and name in limits and size > limits[name]:
            yield Objection(f"limits.{name}: {size} is more than {limits[name]}; lower it, or raise the site's limit")


POLICY: Final = FineTuningPolicy()
