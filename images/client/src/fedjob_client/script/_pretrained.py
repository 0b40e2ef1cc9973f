"""Write a script's model as a folder for transformers, with the tokenizer or processor that the script has made.

Only the script knows the model's configuration and the tokens that it has added, so this runs in its process.
"""

import gc
import sys
from typing import Any, Final

from fedjob_client._reproducibility.library_seeds import _instances
from fedjob_client._shards import gathered, is_dtensor
from fedjob_client.errors import _MisuseError
from fedjob_client.script._wrappers import ORIGINAL, unwrapped

PROCESSORS: Final = {
    "transformers.processing_utils": "ProcessorMixin",
    "transformers.tokenization_utils_base": "PreTrainedTokenizerBase",
    "transformers.image_processing_base": "ImageProcessingMixin",
    "transformers.feature_extraction_utils": "FeatureExtractionMixin",
}
"""The base classes, by their modules. The first one holds objects of the others."""


def save_pretrained(model: Any, folder: str) -> None:
    """Save the model that ``script.rounds`` got; raise `ClientError` unless it is one of transformers or PEFT."""
    model = unwrapped(getattr(model, ORIGINAL, model))
    if not hasattr(model, "save_pretrained"):
        raise _MisuseError(
            f"the script's model is a {type(model).__name__}, not one of transformers; use another format"
        )
    vars(model).pop("state_dict", None)  # from a script's replacement, PEFT would save an empty adapter
    if any(map(is_dtensor, model.parameters())):  # the one process has all shards
        whole = {id(value): gathered(value) for value in model.parameters()}
        state = {key: whole.get(id(value), value) for key, value in model.state_dict(keep_vars=True).items()}
        model.save_pretrained(folder, state_dict=state)
    else:
        model.save_pretrained(folder)
    for processor in find_processors():
        processor.save_pretrained(folder)


def find_processors() -> list[Any]:
    """Return the processor of the script's trainer, or else those of which the script has exactly one."""
    gc.collect()  # drops the copies that a data set's `map` has made
    for trainer in _alive("transformers.trainer", "Trainer"):
        if trainer.processing_class is not None:
            return [trainer.processing_class]
    by_kind = [_alive(module, name) for module, name in PROCESSORS.items()]
    processors = [found[0] for found in by_kind if len(found) == 1]
    return processors[:1] if len(by_kind[0]) == 1 else processors


def _alive(module: str, name: str) -> list[Any]:
    return _instances(getattr(sys.modules.get(module), name, None))
