"""Describe a job that fine-tunes a pretrained model, for the people at a site. Pure."""

from collections.abc import Iterator
from typing import Final

from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol.config import ModelConfig
from fedjob_workloads._finetuning.policy import base_in_words

REPEATS_TEXTS: Final = (
    "A language model can repeat its training texts word for word, with any names in them, to everyone who gets "
    "the model. Secure aggregation does not prevent that."
)


def tuning_in_words(model: ModelConfig) -> Iterator[str]:
    """Say what is trained, from which base, and what the model can reveal."""
    traits, given = model_traits(model.name), model.parameters
    kind = "pictures" if traits.data_set == IMAGES else "texts"
    aim = "write texts like this site's" if traits.generates_text else f"sort {kind} into classes"
    yield f"It fine-tunes a pretrained model to {aim}."
    revision = "" if given.get("revision") else " (the job names no revision)"
    yield f"Base: {base_in_words(model)}{revision}"
    yield f"Digest of its files: {given.get('digest') or 'none, so this site cannot verify them'}"
    if given.get("lora") is None and given.get("frozenEmbeddings"):
        yield "All its weights are trained and sent, except for the embeddings of the tokens."
    elif given.get("lora") is None:
        yield "All its weights are trained, so each update is as large as the model."
    else:
        head = "" if traits.generates_text else " and the last layer"
        yield f"Only small adapters (LoRA){head} are trained and sent."
    if traits.generates_text:
        yield REPEATS_TEXTS
