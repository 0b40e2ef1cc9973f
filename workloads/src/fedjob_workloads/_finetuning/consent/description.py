"""Describe a job that fine-tunes a pretrained model to the people at a site.

The consent screen, ``fedjob-client check``, the audit log and the manual take their words from here. `OUTPUTS` lists
what such a job sends besides the messages of any training.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_protocol._policy.output import Output, OutputGroup
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol.config import ClientConfig, ModelConfig

REPEATS_TEXTS: Final = (
    "A language model can repeat its training texts word for word, with any names in them, to everyone who gets "
    "the model. Secure aggregation does not prevent that."
)
_INITIAL_MODEL: Final = "the initial model, which follows from the base alone"

OUTPUTS: Final = OutputGroup[ClientConfig](
    title="Fine-tuning",
    introduction=f"A pretrained model is trained and evaluated like any other. {REPEATS_TEXTS}",
    name_heading="`task`",
    outputs=(
        Output(
            name="`init`, from one site only",
            content=f"The client sends {_INITIAL_MODEL}. It is not masked.",
            limits="`bases`",
            lines=lambda _: [f"by one site before round 1, without a mask: {_INITIAL_MODEL}"],
        ),
    ),
)


def base_in_words(model: ModelConfig) -> str:
    """Return the base and the revision that a job names."""
    base = model.parameters.get("base")
    revision = model.parameters.get("revision")
    return f"{base}@{revision}" if revision else str(base)


def tuning_in_words(model: ModelConfig) -> Iterator[str]:
    """Say what is trained, from which base, and what the model can reveal."""
    traits = model_traits(model.name)
    parameters = model.parameters
    if traits.generates_text:
        aim = "write texts like this site's"
    elif traits.data_set == IMAGES:
        aim = "sort images into classes"
    else:
        aim = "sort texts into classes"
    yield f"It fine-tunes a pretrained model to {aim}."

    revision_note = "" if parameters.get("revision") else " (the job names no revision)"
    yield f"Base: {base_in_words(model)}{revision_note}"
    digest = parameters.get("digest") or "none, so this site cannot verify them"
    yield f"Digest of its files: {digest}"

    if parameters.get("lora") is not None:
        head = "" if traits.generates_text else " and the last layer"
        yield f"Only small adapters (LoRA){head} are trained and sent."
    elif parameters.get("frozenEmbeddings"):
        yield "All its weights are trained and sent, except for the embeddings of the tokens."
    else:
        yield "All its weights are trained, so each update is as large as the model."
    if traits.generates_text:
        yield REPEATS_TEXTS
