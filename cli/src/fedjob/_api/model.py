"""The public class `Model`: the tensors of one committed round, with its card and the ways to save it.

It is either the job's shared model, or one client's *own*: the shared one with that client's personal layers, or the
one that it has trained alone. Every model can be saved as safetensors, npz or pt; workloads add further formats.
"""

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray
from typing_extensions import override

from fedjob._api.arguments import StrPath
from fedjob._api.display import heading, table
from fedjob._errors import UsageError
from fedjob._local.locations import Location, local_path, location, written
from fedjob._observer import observer, option
from fedjob._results.adapter import adapter_bytes, is_adapter_file, write_config
from fedjob._results.card import card_inputs, model_card, own_card
from fedjob._results.models import as_tensors, check_has_model, choose_round, read_model, restored, write_model
from fedjob._results.own_model import read_own_model, wanted_model
from fedjob._results.source import ResultSource, Source
from fedjob._results.workload import FileFormat, FolderFormat, export_of, workload_formats
from fedjob_protocol._numerics.tensors import decode, sha256_of
from fedjob_protocol._storage.own_model import OwnModel

FORMATS: Final = {".safetensors": "safetensors", ".npz": "npz", ".pt": "pt", ".pth": "pt"}


def format_of(file: StrPath | None) -> str:
    """Return the format that a file's ending stands for."""
    return FORMATS.get(Path(file or "").suffix.lower(), "safetensors")


class Model(Mapping[str, NDArray[Any]]):
    """A mapping from the names of tensors to NumPy arrays, from `Run.model`."""

    round: int
    """The round that committed the model."""
    digest: str
    """SHA-256 of its checkpoint; for a personal model, of the file that `save` writes as safetensors."""

    def __init__(self, source: ResultSource, which: str | None) -> None:
        self._job = source.load()
        check_has_model(source, self._job)
        reads_volume = self._job.spec.aggregator.storage.read_only
        if which in (None, "best") and reads_volume and not self._job.status.best:
            # The objective of the job that wrote the volume may be unknown, but its log marks each new best round.
            best_rounds = [record.round for record in source.rounds(self._job) if record.best]
            if best_rounds:
                which = str(max(best_rounds))
        self.round = choose_round(self._job, which)
        self._records = source.rounds(self._job)
        committed_digest = next((record.digest for record in self._records if record.round == self.round), None)
        self._data, _, self._header = read_model(source, self._job, self.round, committed_digest)
        self.digest = committed_digest or sha256_of(self._data)
        self._description = self._records[0].description if self._records else None  # round 0 describes the model
        self._own: OwnModel | None = None
        self._copies: dict[str, NDArray[Any]] = {}  # the writable arrays that were asked for

    def _become_own(self, source: Source, client: str | int, state_dir: Path | None, *, is_alone: bool) -> None:
        """Turn the job's model into that of a client after the same round."""
        self._own = wanted_model(self._job, client, self.digest, is_alone=is_alone)
        records = [record for record in self._records if record.round <= self.round]
        self._data = read_own_model(source, self._job, self._own, self._data, records, state_dir)
        self.digest = sha256_of(self._data)

    @property
    def _name(self) -> str:
        name = self._job.metadata.name
        if self._own:
            name += f"-{self._own.client}-alone" if self._own.is_alone else f"-{self._own.client}"
        return f"{name}-round-{self.round}"

    @property
    def _title(self) -> str:
        owner = self._job.metadata.name
        if self._own:
            owner += f", {self._own.client} alone" if self._own.is_alone else f", {self._own.client}"
        return f"Model of {owner}, round {self.round}"

    def _arrays_for(self, kind: str) -> Mapping[str, NDArray[Any]]:
        """Return the tensors for a format: as committed for safetensors, otherwise in the trainer's own types."""
        arrays: Mapping[str, NDArray[Any]] = decode(self._data)[0]
        if kind == "safetensors" or not self._description:
            return arrays
        return restored(arrays, self._description, with_constants=kind == "pt")

    @cached_property
    def _views(self) -> Mapping[str, NDArray[Any]]:
        return self._arrays_for("npz")

    def _card(self, arrays: Mapping[str, Any]) -> dict[str, Any]:
        job = self._job
        records = self._records
        card = model_card(job, self.round, self.digest, arrays, records) | card_inputs(job, self._header, records)
        return own_card(card, self._own, records) if self._own else card

    @property
    def card(self) -> dict[str, Any]:
        """Job, seed, metrics, privacy, tensors, and the chain of digests that leads to the model."""
        return self._card(self._views)

    def state_dict(self) -> dict[str, Any]:
        """Return tensors for PyTorch's `load_state_dict`. Personal layers are only in a client's personal model."""
        return as_tensors(self._arrays_for("pt"))

    def save(self, file: StrPath | None = None, *, format: str | None = None, force: bool = False) -> str:
        """Write the model as it was committed, and its card to `FILE.json`; return the file.

        Args:
            file: A path, or the URL of an [object](../operate/integrations.md). Default: `JOB-round-N.FORMAT`.
            format: `safetensors` (the checkpoint itself), `npz`, `pt`, `xgboost` for trees, or `pretrained` as for
                `save_pretrained`. Default: chosen by the file's extension, or else safetensors.
            force: Replace an existing file.
        """
        kind = format or format_of(file)
        added_format = _workload_format(kind)
        if isinstance(added_format, FolderFormat):
            return self._save_folder(added_format, file, force=force)
        content = self._data
        notes: Sequence[str] = ()
        suffix = f".{kind}"
        if added_format is not None:
            content, notes = added_format.convert(self._job, self._data, self._records, os.fspath(file or ""))
            suffix = added_format.suffix
        path = self._file_location(file or f"{self._name}{suffix}")

        arrays = self._arrays_for(kind)
        # A LoRA adapter that is saved under the file name that PEFT looks for also gets PEFT's configuration.
        adapter = None
        if kind == "safetensors" and self._description and is_adapter_file(path, self._description):
            adapter = self._description
            content = adapter_bytes(self._data, arrays, adapter)
        refusal = UsageError(f"{path} exists; use {option('--force', 'True')} to replace it, or another file")
        with written(path, if_exists=None if force else refusal) as model:
            write_model(model, kind, content, arrays)
        for note in notes:
            observer().notify(f"note: {note}")
        if adapter:
            write_config(path, adapter, force=force)
        with written(location(f"{path}.json")) as card:
            card.write_text(json.dumps(self._card(arrays), indent=1) + "\n", encoding="utf-8")
        return str(path)

    def _file_location(self, file: StrPath) -> Location:
        """Return the place of a model file; raise `UsageError` if the user means a folder."""
        path = location(file)
        if not isinstance(path, Path):
            return path
        folder = export_of(self._job).suggested_folder(self._job)
        means_folder = path.is_dir() or os.fspath(file).endswith("/")
        if folder and means_folder:
            raise UsageError(f"{path} is a folder; name a file, or use {option('--format', folder.format)}")
        if path.is_dir():
            raise UsageError(f"{path} is a folder; name a file")
        return path

    def _save_folder(
        self, folder_format: FolderFormat, folder: StrPath | None, *, force: bool, base: StrPath | None = None
    ) -> str:
        path = local_path(folder or self._name)
        card = self._card(self._arrays_for("safetensors"))
        folder_format.write(
            self._job,
            self._data,
            self.digest,
            card,
            path,
            force=force,
            is_own=self._own is not None,
            description=self._description,
            base=os.fspath(base) if base else None,
        )
        return str(path)

    def save_pretrained(
        self, folder: StrPath | None = None, *, force: bool = False, base: StrPath | None = None
    ) -> str:
        """Write a [fine-tuned model](../training/fine-tuning.md) as a folder for transformers; return the folder.

        The folder has the weights, the configuration, the class names and the processor, and the model card as
        `fedjob.json`.

        Args:
            folder: A new or empty folder on this machine. Default: `JOB-round-N`.
            force: Replace a folder that this method has written, if it has no other files.
            base: For a script's model: the name or folder of its pretrained base, which has the tokenizer.
        """
        folder_format = _workload_format("pretrained")
        assert isinstance(folder_format, FolderFormat)
        return self._save_folder(folder_format, folder, force=force, base=base)

    @override
    def __getstate__(self) -> dict[str, object]:
        state = {**vars(self), "_data": bytes(self._data)}  # a large model is a mapped file
        state.pop("_views", None)
        return state

    @override
    def __getitem__(self, name: str) -> NDArray[Any]:
        if name not in self._copies:
            self._copies[name] = np.array(self._views[name])
        return self._copies[name]

    @override
    def __iter__(self) -> Iterator[str]:
        return iter(self._views)

    @override
    def __len__(self) -> int:
        return len(self._views)

    @override
    def __eq__(self, other: object) -> bool:
        return isinstance(other, Model) and self.digest == other.digest

    @override
    def __hash__(self) -> int:
        return hash(self.digest)

    @override
    def __repr__(self) -> str:
        return f"<{self._title}: {len(self)} tensors, {self.digest}>"

    def _repr_html_(self) -> str:
        rows = [{"tensor": name, "type": array.dtype, "shape": array.shape} for name, array in self._views.items()]
        return heading(self._title) + table([*rows[0]], rows)


def _workload_format(kind: str) -> FileFormat | FolderFormat | None:
    """Return a workload's format, or ``None`` for one that every model has; raise `UsageError` if it is unknown."""
    if kind in FORMATS.values():
        return None
    formats = workload_formats()
    if kind not in formats:
        others = "".join(f", or {name} {other.purpose}" for name, other in formats.items())
        raise UsageError(f"there is no format {kind!r}; use safetensors, npz or pt{others}")
    return formats[kind]
