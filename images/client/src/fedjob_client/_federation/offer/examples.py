"""The part of a policy's draft that is about pictures and texts."""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePath
from typing import Final

from fedjob_client._federation.offer.changes import Change
from fedjob_client._federation.offer.profiles import FileProfile
from fedjob_client._federation.offer.yaml_text import Document
from fedjob_client._policy.examples import TEXT_COLUMNS
from fedjob_client._policy.offers import set_parameters
from fedjob_client._policy.offers import EXAMPLES, has_parquet, declared_format
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._tables.summary import IMAGES, TEXTS

_PICTURES: Final = (".jpg", ".jpeg", ".png", ".bmp", ".gif", ".tif", ".tiff", ".webp", ".jp2", ".avif", ".pgm", ".ppm")
"""The usual ones; the reader, which has them all, would load NumPy into the agent."""
_JSON_LINES: Final = frozenset({".jsonl", ".ndjson"})


def example_format(name: str, path: str, changes: Sequence[Change]) -> str | None:
    """Return ``images`` or ``texts`` if a new entry has those, by its settings or else by its path."""
    given = {each.path[2]: each.value for each in changes if each.path[:2] == ("data", name) and each.path[2:]}
    if "name" in given:
        return given["name"] if given["name"] in EXAMPLES else None
    if given.keys() & {*TEXT_COLUMNS} or _JSON_LINES & {suffix.lower() for suffix in PurePath(path).suffixes[-2:]}:
        return TEXTS
    if "file" in given:
        return IMAGES
    files = (file for _, _, names in os.walk(path) for file in names if not file.startswith("."))
    has_pictures = Path(path).is_dir() and any(file.lower().endswith(_PICTURES) for file in files)
    return IMAGES if has_pictures and not has_parquet(path) else None


def check_named_texts(policy: SitePolicy, name: str) -> None:
    """Raise `SettingsError` unless the owner has named the texts: no draft can tell which may be trained on."""
    own, key = set_parameters(policy.data[name].model_extra), Change(("data", name), None).key
    if declared_format(policy, name) == TEXTS and own.keys().isdisjoint(TEXT_COLUMNS):
        raise SettingsError(
            f"{name}: texts are offered only if you name their column; add --set {key}.text=COLUMN, and for a "
            f"classifier --set {key}.label=COLUMN. A language model also takes prompt and answer, or messages"
        )


def with_classes(entry: Document, profile: FileProfile) -> Document:
    """Add the common classes to an entry that lists none."""
    common = profile.label.common if profile.label and not profile.label.caution else ()
    return entry | {"classes": [*common]} if len(common) > 1 and "classes" not in entry else entry


def with_trainer(document: Document, policy: SitePolicy, names: Iterable[str]) -> Document:
    """Allow the one pretrained model that fits each of some entries."""
    trainers = [*policy.trainers]
    for name in names:
        reader = declared_format(policy, name)
        kind = reader, reader == TEXTS and "label" not in set_parameters(policy.data[name].model_extra)
        fitting = (model for model, traits in MODEL_TRAITS.items() if (traits.data_set, traits.generates_text) == kind)
        trainers += [BUILT_IN + model for model in fitting if BUILT_IN + model not in trainers]
    return document if trainers == [*policy.trainers] else document | {"trainers": trainers}
