"""Draft the entries of a site's policy that offer images or texts.

The draft of a policy calls these functions to recognise such files, to list their common classes, and to allow the
built-in model that fits them.
"""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePath
from typing import Final

from fedjob_agent._offer.changes import Change, dotted_key
from fedjob_agent._offer.yaml_text import Document
from fedjob_client._policy.examples import TEXT_COLUMNS
from fedjob_client._policy.offers import EXAMPLES, declared_format, is_parquet_folder, set_parameters
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_workloads._tables.offering.profiles import FileProfile

_IMAGE_SUFFIXES: Final = (
    ".jpg",
    ".jpeg",
    ".png",
    ".bmp",
    ".gif",
    ".tif",
    ".tiff",
    ".webp",
    ".jp2",
    ".avif",
    ".pgm",
    ".ppm",
)
"""The usual suffixes of images. The reader, which has them all, would load NumPy into the agent."""
_JSON_LINES: Final = frozenset({".jsonl", ".ndjson"})


def example_format(name: str, path: str, changes: Sequence[Change]) -> str | None:
    """Return ``images`` or ``texts`` if a new entry has those, by the owner's settings or else by its path."""
    of_entry = (change for change in changes if len(change.path) > 2 and change.path[:2] == ("data", name))
    settings = {change.path[2]: change.value for change in of_entry}
    if "name" in settings:  # an entry's `name` is its format
        return settings["name"] if settings["name"] in EXAMPLES else None
    suffixes = {suffix.lower() for suffix in PurePath(path).suffixes[-2:]}  # the last may be that of a compression
    names_text_column = bool(settings.keys() & TEXT_COLUMNS)
    if names_text_column or suffixes & _JSON_LINES:
        return TEXTS
    if "file" in settings:  # the column of a table that names each image's file
        return IMAGES
    files = (file for _, _, names in os.walk(path) for file in names if not file.startswith("."))
    has_images = Path(path).is_dir() and any(file.lower().endswith(_IMAGE_SUFFIXES) for file in files)
    return IMAGES if has_images and not is_parquet_folder(path) else None


def check_named_texts(policy: SitePolicy, name: str) -> None:
    """Raise `SettingsError` unless the owner has named the texts: no draft can tell which may be trained on."""
    parameters = set_parameters(policy.data[name].model_extra)
    key = dotted_key("data", name)
    if declared_format(policy, name) == TEXTS and parameters.keys().isdisjoint(TEXT_COLUMNS):
        raise SettingsError(
            f"{name}: texts are offered only if you name their column; add --set {key}.text=COLUMN, and for a "
            f"classifier --set {key}.label=COLUMN. A language model also takes prompt and answer, or messages"
        )


def with_classes(entry: Document, profile: FileProfile) -> Document:
    """Add the classes that enough patients have to an entry that lists none, unless there are suspiciously many."""
    label = profile.label
    if "classes" in entry or label is None or label.caution or len(label.common) < 2:
        return entry
    return entry | {"classes": list(label.common)}


def with_trainer(document: Document, policy: SitePolicy, names: Iterable[str]) -> Document:
    """Allow the built-in model that fits each of some entries."""
    trainers = list(policy.trainers)
    for name in names:
        data_format = declared_format(policy, name)
        is_unlabelled_text = data_format == TEXTS and "label" not in set_parameters(policy.data[name].model_extra)
        for model, traits in MODEL_TRAITS.items():
            fits = traits.data_set == data_format and traits.generates_text == is_unlabelled_text
            if fits and BUILT_IN + model not in trainers:
                trainers.append(BUILT_IN + model)
    if len(trainers) == len(policy.trainers):
        return document
    return document | {"trainers": trainers}
