"""Find a base in a folder or on the Hugging Face Hub, and identify it by its files.

To pin a base is to download it, check that it needs no code or pickles, and compute one digest of its files. Drafting a
job calls `pin` and writes the digest into the manifest. Each client calls `verified` at its start, so that all of them
train the same base. This module must not import PyTorch.
"""

import hashlib
import json
import math
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final

from fedjob_client.errors import SettingsError, StoreUnreachableError, one_line
from fedjob_workloads._finetuning.declaration import PretrainedParameters
from fedjob_workloads._finetuning.trainers import libraries, remote_code_check

CONFIG: Final = "config.json"
IMAGE_PROCESSOR: Final = ("preprocessor_config.json", "processor_config.json")
SETTINGS: Final = (CONFIG, "generation_config.json", "tokenizer_config.json", *IMAGE_PROCESSOR)
VOCABULARIES: Final = (
    "tokenizer.json",
    "vocab.json",
    "vocab.txt",
    "tokenizer.model",
    "spiece.model",
    "spm.model",
    "sentencepiece.bpe.model",
)
INDEX: Final = "model.safetensors.index.json"
_SINGLE_WEIGHTS: Final = "model.safetensors"
WEIGHTS: Final = (_SINGLE_WEIGHTS, "model*-of-*.safetensors")
FILES: Final = (
    *SETTINGS,
    *VOCABULARIES,
    *("merges.txt", "bpe.codes", "added_tokens.json", "special_tokens_map.json", "chat_template.jinja"),
    *(INDEX, *WEIGHTS),
)
"""The only files that are downloaded, digested and loaded. A change of this list changes digests in manifests."""
MAX_JSON_BYTES: Final = 100_000_000
"""The largest JSON that is read. The library safetensors has the same limit for its header."""
NO_WEIGHTS: Final = ("__metadata__", ".attn.bias", ".masked_bias", ".position_ids")
"""The ends of names that do not count as weights. Older files of GPT-2 and BERT hold constant masks and positions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PinnedBase:
    """A base whose files are on this machine."""

    base: str
    """The base's name on the hub, or its absolute folder."""
    revision: str | None
    """The commit; ``None`` for a folder."""
    digest: str
    num_weights: int
    files: tuple[Path, ...]
    config: Mapping[str, Any]

    @property
    def is_timm(self) -> bool:
        """True if the library timm has its architecture."""
        return "pretrained_cfg" in self.config

    @property
    def data_sets(self) -> set[str]:
        """The data sets that it can read: images with an image processor, and texts with a tokenizer."""
        names = {file.name for file in self.files}
        data_sets = set()
        if self.is_timm or names.intersection(IMAGE_PROCESSOR):
            data_sets.add("images")
        if names.intersection(VOCABULARIES):
            data_sets.add("texts")
        return data_sets

    @contextmanager
    def isolated(self) -> Iterator[Path]:
        """Give a folder with only the pinned files. The libraries would also read others, such as an adapter."""
        with tempfile.TemporaryDirectory(prefix="fedjob-base-", ignore_cleanup_errors=True) as folder:
            for file in self.files:
                try:
                    Path(folder, file.name).symlink_to(file)
                except OSError:  # Windows allows links only with a privilege
                    shutil.copyfile(file, Path(folder, file.name))
            yield Path(folder)


def is_folder(base: str) -> bool:
    """Return whether ``model.parameters.base`` means a folder, and not a name on the hub."""
    return base.startswith((".", "~", "/")) or Path(base).is_absolute() or Path(base).is_dir()


def pin(base: str, revision: str | None = None) -> PinnedBase:
    """Download a base unless it is a folder or in the hub's cache, check it, and compute its digest.

    Args:
        base: A name on the hub, or a folder.
        revision: A commit, branch or tag on the hub; by default the newest commit.

    Raises:
        SettingsError: The base does not exist, is damaged, needs code, or has its weights only as pickles.
        StoreUnreachableError: The hub does not answer.
    """
    if not is_folder(base):
        libraries.require(libraries.HUB, f"base {base}: a download")
        snapshot = _download(base, revision, SETTINGS)
        _read_config(base, snapshot)  # refuses an unsafe base before gigabytes are downloaded
        commit = snapshot.name
        return _pinned(base, commit, _download(base, commit, FILES))
    folder = Path(base).expanduser().absolute()
    if not folder.is_dir():
        raise SettingsError(f"base {base}: there is no such folder; correct it, or give a name such as OWNER/MODEL")
    if revision is not None:
        raise SettingsError(f"base {base}: a folder has no revision; remove it, and pin the folder by its digest")
    return _pinned(str(folder), revision=None, folder=folder)


def verified(settings: PretrainedParameters) -> PinnedBase:
    """Return the base of a job; raise as `pin` does, or if its digest differs from the manifest's."""
    is_copy = settings.digest is not None and is_folder(settings.base)  # a site's own copy of a base on the hub
    pinned = pin(settings.base, None if is_copy else settings.revision)
    if settings.digest not in (None, pinned.digest):
        remedy = "use the same files as the job's author, or correct the digest"
        if pinned.revision is not None and settings.revision is None:
            remedy += "; these are the newest, and a site allows others only by listing NAME@REVISION in bases"
        raise SettingsError(
            f"base {settings.base}: its files have the digest {pinned.digest}, but model.parameters.digest is "
            f"{settings.digest}; {remedy}"
        )
    return pinned


def _download(base: str, revision: str | None, patterns: Sequence[str]) -> Path:
    """Return the folder of a commit in the hub's cache. Its name is the commit."""
    from huggingface_hub import errors, snapshot_download  # noqa: PLC0415 - optional
    from huggingface_hub.utils import tqdm  # noqa: PLC0415

    class Silent(tqdm):  # type: ignore[misc,no-any-unimported,unused-ignore]
        def __init__(self, *arguments: Any, **named: Any) -> None:
            super().__init__(*arguments, **named | {"disable": True})

    try:
        return Path(snapshot_download(base, revision=revision, allow_patterns=list(patterns), tqdm_class=Silent))
    except errors.RevisionNotFoundError as error:
        raise SettingsError(f"base {base}: the hub has no revision {revision} of it; correct the revision") from error
    except (errors.RepositoryNotFoundError, errors.HFValidationError) as error:
        raise SettingsError(
            f"base {base}: it is no folder, and the hub does not offer it; correct the name, or set HF_TOKEN for a "
            "private or gated model"
        ) from error
    except Exception as error:  # the errors of its HTTP library pass through, and that differs between its versions
        raise StoreUnreachableError(
            f"base {base}: the download failed ({one_line(error.__cause__ or error)}); check the name, the network and "
            "the free space in HF_HOME, or name a folder with the model"
        ) from error


def _pinned(base: str, revision: str | None, folder: Path) -> PinnedBase:
    """Check and describe the files of a base that is on this machine."""
    try:
        config = _read_config(base, folder)
        known_files = (file for file in folder.iterdir() if _matches(file, FILES) and file.is_file())
        files = tuple(sorted(known_files, key=lambda file: file.name))
        return PinnedBase(
            base=base,
            revision=revision,
            num_weights=sum(_count_weights(base, file) for file in _weight_files(base, files)),
            digest=_digest(files),
            files=files,
            config=config,
        )
    except OSError as error:
        raise SettingsError(f"base {base}: cannot be read: {one_line(error)}") from error


def _matches(file: Path, patterns: Sequence[str]) -> bool:
    return any(fnmatchcase(file.name, pattern) for pattern in patterns)


def _read_config(base: str, folder: Path) -> Mapping[str, Any]:
    """Check all files of settings, and return the model's."""
    settings_by_file = {name: _read_json(base, folder / name) for name in SETTINGS if (folder / name).is_file()}
    if CONFIG not in settings_by_file:
        raise SettingsError(
            f"base {base}: has no {CONFIG}; name a whole model of transformers or timm, as save_pretrained writes it"
        )
    for name, settings in settings_by_file.items():
        if problem := next(remote_code_check.problems(settings), None):
            raise SettingsError(f"base {base}: its {name} {problem}; choose another base, or write your own trainer")
    return settings_by_file[CONFIG]


def _read_json(base: str, file: Path) -> Mapping[str, Any]:
    try:
        content = json.loads(file.read_text("utf-8")) if file.stat().st_size <= MAX_JSON_BYTES else None
    except (ValueError, RecursionError):
        content = None
    if not isinstance(content, dict):
        raise SettingsError(f"base {base}: its {file.name} is no JSON object; copy or download the base again")
    return content


def _weight_files(base: str, files: Sequence[Path]) -> list[Path]:
    """Return the files that transformers takes the weights from."""
    weights = {file.name: file for file in files if _matches(file, WEIGHTS)}
    if _SINGLE_WEIGHTS in weights:
        return [weights[_SINGLE_WEIGHTS]]
    index = next((file for file in files if file.name == INDEX), None)
    if index is None:
        raise SettingsError(
            f"base {base}: has no {_SINGLE_WEIGHTS}, and pickles such as pytorch_model.bin are never loaded, since "
            "they can run code; if you trust it, load it yourself and write a folder with save_pretrained"
        )
    shard_of_tensor = _read_json(base, index).get("weight_map")
    shards = set(map(str, shard_of_tensor.values())) if isinstance(shard_of_tensor, dict) else set()
    if not shards or not shards <= weights.keys():
        raise SettingsError(f"base {base}: its {INDEX} lists files that are missing or no safetensors; copy it again")
    return [weights[name] for name in sorted(shards)]


def _count_weights(base: str, file: Path) -> int:
    """Count the weights of a safetensors file from its header, and check that the file has its full length.

    The file has the header's length in 8 bytes, the header as JSON, and the data. ``data_offsets`` is [begin, end].
    """
    with file.open("rb") as stream:
        header_bytes = int.from_bytes(stream.read(8), "little")
        try:
            text = stream.read(header_bytes) if header_bytes <= MAX_JSON_BYTES else b""  # which is invalid JSON
            header = json.loads(text)
            tensors = [entry for name, entry in header.items() if name != "__metadata__"]
            data_bytes = max(entry["data_offsets"][1] for entry in tensors)
            if 8 + header_bytes + data_bytes == file.stat().st_size:
                shapes = (entry["shape"] for name, entry in header.items() if not name.endswith(NO_WEIGHTS))
                return sum(math.prod(map(int, shape)) for shape in shapes)
        except (ValueError, TypeError, LookupError, AttributeError, RecursionError, OverflowError):
            pass
    raise SettingsError(
        f"base {base}: its {file.name} is incomplete or no safetensors file; copy it again, in a clone with "
        "`git lfs pull`"
    )


def _digest(files: Sequence[Path]) -> str:
    """Return the SHA-256 of the lines that ``sha256sum`` prints for the files."""
    lines = hashlib.sha256()
    for file in files:
        with file.open("rb") as stream:
            lines.update(f"{hashlib.file_digest(stream, 'sha256').hexdigest()}  {file.name}\n".encode())
    return f"sha256:{lines.hexdigest()}"


def check_fit(model: str, data_set: str | None, pinned: PinnedBase) -> None:
    """Raise `SettingsError` unless a base takes the examples of a model's data set."""
    if data_set in pinned.data_sets:
        return
    if data_set == "images":
        processor = "image processor"
        example = "timm/resnet18.a1_in1k"
    else:
        processor = "tokenizer"
        example = "distilbert/distilbert-base-uncased or HuggingFaceTB/SmolLM2-135M-Instruct"
    raise SettingsError(
        f"base {pinned.base}: has no {processor}, which {model} needs; choose a base for {data_set}, such as {example}"
    )
