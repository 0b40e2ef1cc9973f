"""Declare the names, parameters and traits of the three models that fine-tune a base.

``make generate`` copies them into the protocol's table of built-ins, from which every program validates a manifest.
Each model names its trainer only as text, so importing this module needs no PyTorch. The hub here is that of Hugging
Face.
"""

from typing import Annotated, ClassVar

from pydantic import Field, StrictBool

from fedjob_protocol.declaration import ModelTraits, built_in
from fedjob_protocol.training import Precision
from fedjob_protocol.wire import Message, Number, Sha256Digest, Whole, is_absent

LayerName = Annotated[str, Field(pattern=r"^[\w.]{1,200}$")]


class LoraParameters(Message):
    """``model.parameters.lora``: Hu et al., "LoRA", arXiv:2106.09685."""

    rank: Annotated[int, Whole(1, 1024)] = 8
    """Rank of each adapter."""
    alpha: Annotated[Number, Field(gt=0, le=1e4)] = 16.0
    """An adapter's output is multiplied by alpha / rank."""
    targets: Annotated[tuple[LayerName, ...], Field(min_length=1, max_length=64)] | None = None
    """Endings of the names of the layers that get adapters, such as ``q_proj``. The default is all plain linear and
    convolutional layers, except ``out_proj`` and ``dt_proj`` in Mamba."""
    base_type: Precision | None = Field(default=None, exclude_if=is_absent)
    """Keep the frozen base in BFloat16 or Float16, which halves its memory. Default: float32."""


class PretrainedParameters(Message):
    """``model.parameters`` of every pretrained model."""

    base: Annotated[str, Field(min_length=1, max_length=1024)]
    """Name of a model on the model hub, or a folder as ``save_pretrained`` writes it."""
    revision: Annotated[str, Field(pattern=r"^[0-9a-f]{40}$")] | None = None
    """Commit of the base on the hub. Default: the newest."""
    digest: Sha256Digest | None = None
    """The digest of the base's weights, configuration and processor. Each client verifies it."""
    lora: LoraParameters | None = None
    """Train adapters and the head, and freeze the base; ``{}`` gives the defaults. Otherwise, all weights train."""
    adapt_rate: StrictBool | None = None
    """Multiply the learning rate by a factor that suits the base's architecture and width. The default is true if the
    job has no ``learningRate``, except with SGD."""


class ImageModelParameters(PretrainedParameters):
    """``model.parameters`` of ``image-classifier``."""

    image_size: Annotated[int, Whole(8, 2048)] | None = None
    """Height and width in pixels that images are scaled to. The default is the base's; ViT accepts no other."""


class TextModelParameters(PretrainedParameters):
    """``model.parameters`` of ``text-classifier`` and ``language-model``."""

    max_length: Annotated[int, Whole(4, 131_072)] | None = None
    """Tokens after which a text is cut. Default: the base's limit, but at most 1024."""


class TextClassifierParameters(TextModelParameters):
    """``model.parameters`` of ``text-classifier``."""

    frozen_embeddings: StrictBool | None = None
    """Neither train nor send the token embeddings, whose update shows which tokens occur in a site's texts. The default
    is true."""


class Pretrained:
    """Declares a pretrained model, without importing its libraries."""

    traits: ClassVar[ModelTraits]
    trainer: ClassVar[str]
    """The class that trains the model, as ``module:Class``."""


@built_in("image-classifier", ImageModelParameters)
class ImageClassifier(Pretrained):
    """A pretrained model that gives each image one class. It needs the dataset ``images``."""

    traits = ModelTraits(title="Fine-tuned image classifier", data_set="images")
    trainer = "fedjob_workloads._finetuning.trainers.image_classifier:ImageClassifierTrainer"


@built_in("text-classifier", TextClassifierParameters)
class TextClassifier(Pretrained):
    """A pretrained model that gives each text one class. It needs the dataset ``texts`` with a label."""

    traits = ModelTraits(title="Fine-tuned text classifier", data_set="texts")
    trainer = "fedjob_workloads._finetuning.trainers.text_classifier:TextClassifierTrainer"


@built_in("language-model", TextModelParameters)
class LanguageModel(Pretrained):
    """A pretrained decoder that predicts the next token. It needs the dataset ``texts`` without a label."""

    traits = ModelTraits(title="Fine-tuned language model", data_set="texts", generates_text=True)
    trainer = "fedjob_workloads._finetuning.trainers.language_model:LanguageModelTrainer"
