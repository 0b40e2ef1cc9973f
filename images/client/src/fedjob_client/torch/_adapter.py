"""Make sure that PEFT can load the job's adapter onto a base that is created anew, and get the job's model.

An adapter, such as LoRA, is the small trained part of a model; the job does not store the base. If ``make_model`` adds
random frozen weights to a pretrained base, they are in neither, and the saved result would predict differently. The
check finds them by creating the module again with another seed.
"""

import json
import logging
from collections.abc import Mapping, Sequence
from typing import Any, Final

import torch

from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import TrainerError
from fedjob_client.torch._construction import attributes_restored
from fedjob_client.torch._frozen import is_readable
from fedjob_client.torch._tensor_roles import Entry, Fate, is_adapter
from fedjob_protocol._codes.errors import shortened

NEGLIGIBLE: Final = 0.01
"""Rows that differ by less than this share of the mean row's norm count as equal.

By default, transformers gives new tokens the mean embedding plus tiny noise, which does no harm.
"""
ROWS_AT_ONCE: Final = 1024
MAX_NAMED: Final = 4

_log = logging.getLogger(__name__)


def check_loadable(trainer: Any, entries: Sequence[Entry]) -> None:
    """Raise `TrainerError` if the adapter of a `TorchTrainer` needs random values that neither it nor its base has.

    A base that is entirely random is accepted: it follows from the job's seed, and nobody would load it from files.
    """
    if trainer.shared != "trainable" or not is_adapter(trainer.model):
        return
    saved_constants = {name for item in trainer.describe_tensors().constants for name in item.names}
    parameters = dict(trainer.model.named_parameters(remove_duplicate=False))
    frozen = {}
    for entry in entries:
        if entry.fate is not Fate.CONSTANT or not is_readable(parameters.get(entry.key)):
            continue
        is_replaced = ".original_module." in entry.key  # by a trained copy, with PEFT's modules_to_save
        if entry.name not in saved_constants and not is_replaced:
            frozen[entry.key] = parameters[entry.key]
    if not _may_be_mixed(trainer.model.get_base_model(), frozen):
        return
    drawn = _drawn_anew(trainer)
    random = [key for key, value in frozen.items() if key in drawn and _differs(trainer.model, key, value, drawn[key])]
    has_pretrained_matrix = any(value.ndim > 1 and key not in random for key, value in frozen.items())
    if random and has_pretrained_matrix:
        patterns = ", ".join(json.dumps(key) for key in random[:MAX_NAMED])
        if len(random) > MAX_NAMED:
            patterns += ", ..."
        raise TrainerError(
            f"make_model gives the frozen {shortened(random, MAX_NAMED)} random values, as new tokens' embeddings "
            "have. The adapter would lack them, and give other results when it is loaded. Train them with PEFT's "
            f"modules_to_save or trainable_token_indices; or keep them with also_shared = [{patterns}]; or save the "
            "changed base once with save_pretrained, and load that everywhere"
        )


def _may_be_mixed(base: Any, frozen: Mapping[str, Any]) -> bool:
    """Return whether the base may have both pretrained and random weights. If not, it need not be loaded twice."""
    source = getattr(base, "name_or_path", None)
    config = getattr(base, "config", None)
    if source is None or config is None:  # not a model of transformers
        return True
    if not source:  # created from a configuration, so all weights are random
        return False
    if not all(getattr(value, "_is_hf_initialized", False) and not _was_written(value) for value in frozen.values()):
        return True
    try:
        saved = type(config).from_pretrained(source, local_files_only=True)
        vocabulary_sizes = {getattr(version.get_text_config(), "vocab_size", None) for version in (config, saved)}
    except Exception as error:  # noqa: BLE001 - the comparison of two modules decides instead
        _log.debug("cannot read the configuration of %s: %s", source, error)
        return True
    return len(vocabulary_sizes) > 1


def _was_written(value: Any) -> bool:
    return bool(value._version)  # noqa: SLF001 - has no public name


def _drawn_anew(trainer: Any) -> dict[str, Any]:
    """Return the parameters that ``make_model`` creates with another seed."""
    seed_everything(trainer.context.seed ^ 1)
    with attributes_restored(trainer):
        return dict(trainer.make_model().named_parameters(remove_duplicate=False))


def _differs(model: Any, key: str, value: Any, redrawn: Any) -> bool:
    """Return whether any row of a parameter is noticeably different when it is created with another seed."""
    if value.shape != redrawn.shape:  # the trainer's constructor has changed it
        return False
    if not value.numel() or not is_readable(redrawn):
        return False
    row_count = len(value) if value.ndim > 1 else 1
    rows = value.detach().reshape(row_count, -1)
    redrawn_rows = redrawn.detach().reshape(row_count, -1)
    lengths = []
    distances = []
    for first, second in zip(rows.split(ROWS_AT_ONCE), redrawn_rows.split(ROWS_AT_ONCE), strict=True):
        block = first.cpu().float()
        lengths.append(block.norm(dim=1))
        distances.append((block - second.to(first.dtype).cpu().float()).norm(dim=1))
    distance = torch.cat(distances)
    distance[_replaced_rows(model, key)] = 0
    return bool(distance.max() > NEGLIGIBLE * torch.cat(lengths).mean())


def _replaced_rows(model: Any, key: str) -> list[int]:
    """Return the rows of an embedding that the adapter's trainable tokens replace."""
    if not key.endswith(".base_layer.weight"):
        return []
    layer = model.get_submodule(key.removesuffix(".base_layer.weight"))
    return list(getattr(layer, "token_indices", {}).get(model.active_adapter, ()))
