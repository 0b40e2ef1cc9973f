"""Find the settings with which a pretrained model would make its library run code, or read further files.

The job chooses the base, so a site must not trust it. The base is pinned: a digest covers a fixed list of its files,
and nothing else may be loaded. `problems` is called for each of its JSON files of settings before the weights are
downloaded. For example, ``auto_map`` in ``config.json`` names Python code in the model's repository.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

_CODE_KEYS: Final = frozenset({"auto_map", "custom_pipelines", "trust_remote_code", "custom_generate"})
_OTHER_FILE_KEYS: Final = frozenset(
    {"transformers_weights", "configuration_files", "fast_tokenizer_files", "use_pretrained_backbone", "gguf_file"}
)
_OTHER_WEIGHTS: Final = re.compile(r"pretrained|checkpoint|path|file|cache_dir")
"""Arguments of ``timm.create_model`` that load weights, which may be pickles."""
_OF_ARCHITECTURE: Final = re.compile(r"drop_path|grad_checkpointing|use_checkpoint|window_size")
"""Arguments with such a word that only shape the network."""
_BUILT_IN_KERNELS: Final = (None, "eager", "sdpa", "flash_attention_2", "flex_attention", "grouped_mm", "batched_mm")
"""Any other implementation is the name of a repository with code."""
_KERNEL_KEY: Final = re.compile(r"(attn|experts)_implementation(_internal)?$")
_PLAIN_ARCHITECTURE: Final = re.compile(r"[\w.-]+")
"""The name of a network in timm. With a prefix, as in ``hf-hub:OWNER/MODEL``, timm would load another model."""


def problems(settings: Mapping[str, Any]) -> Iterator[str]:
    """Yield the reasons to refuse the content of one of a base's files of settings."""
    for key, value in _entries(settings):
        if _runs_code(key, value):
            yield f"asks for code of its own ({key}), which is never run"
        elif key in _OTHER_FILE_KEYS and value:
            yield f"refers to other files ({key}), which cannot be pinned"
        elif key == "quantization_config" and value:
            yield "describes quantised weights, which cannot be trained"
        elif key == "architecture" and isinstance(value, str) and not _PLAIN_ARCHITECTURE.fullmatch(value):
            yield "refers to another model (architecture), which cannot be pinned"
        elif key == "model_args" and any(_loads_weights(name, argument) for name, argument in _entries(value)):
            yield "refers to other weights (model_args), which cannot be pinned"


def _runs_code(key: str, value: object) -> bool:
    if _KERNEL_KEY.search(key):
        return value not in _BUILT_IN_KERNELS
    return key in _CODE_KEYS and bool(value)


def _loads_weights(name: str, value: object) -> bool:
    """Return whether an argument of timm can name a file, or switch a download on. A rate or a size cannot."""
    if value is None or value is False or not _OTHER_WEIGHTS.search(name):
        return False
    if _OF_ARCHITECTURE.search(name):
        values = value if isinstance(value, list) else [value]
        return not all(isinstance(element, int | float) for element in values)
    return True


def _entries(settings: object) -> Iterator[tuple[str, Any]]:
    """Yield keys and values at any depth. The keys within ``label2id`` are names of classes, and so no settings."""
    waiting = [settings]
    while waiting:
        item = waiting.pop()
        if isinstance(item, Mapping):
            yield from item.items()
            waiting += [value for key, value in item.items() if key != "label2id"]
        elif isinstance(item, list):
            waiting += item
