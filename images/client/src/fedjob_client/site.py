"""The policy of a site, which limits what jobs of a server may do with its data, and the audit log of their requests.

The server chooses models, data sets and trainers by name; the files and classes behind these names come from the site.
Like `fedjob_client.settings`, this module must not import NumPy.
"""

import json
import logging
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from pathlib import Path, PurePath
from types import MappingProxyType
from typing import Annotated, Any, ClassVar, Final, Literal, TypeAlias

import yaml
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError

from fedjob_client.errors import ClientError, RefusedError, SettingsError
from fedjob_client.parameters import describe, read_parameters
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.builtin import DATA_SETS, DATA_SETS_WITH_PATH, MODELS
from fedjob_protocol.config import ClientConfig, DataConfig, ModelConfig, Role
from fedjob_protocol.wire import Message, Name

FORMATS: Final = MappingProxyType({".csv": "csv", ".npz": "npz"})
"""Built-in data set for each file extension."""
MAX_MADE_BYTES: Final = 128 << 20
"""Largest model, and largest synthetic data set, that a member creates for a job."""
MAX_LAYER_WIDTH: Final = 4096
"""Widest layer of such a model. A training needs memory for this many values per example."""
DEFAULT_MAX_MODEL_BYTES: Final = 1 << 30
BUILT_IN: Final = "builtin:"
"""Start of the names of built-in models among the trainers."""
_UNITS: Final = {"": 1, "Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "k": 10**3, "M": 10**6, "G": 10**9}

_log = logging.getLogger(__name__)


def _bytes(value: Any) -> Any:
    """Convert a size such as ``512Mi``."""
    if not isinstance(value, str):
        return value
    if match := re.fullmatch(r"(\d{1,15})(Ki|Mi|Gi|k|M|G|)", value):
        return int(match[1]) * _UNITS[match[2]]
    raise ValueError("expected a number of bytes, or a size such as 64Mi")


class SiteData(BaseModel):
    """A data set of the site. Other fields are its parameters, which a job cannot change."""

    model_config = ConfigDict(extra="allow", frozen=True)

    name: str | None = None
    """The built-in data set that reads it. Default: by the file's extension."""
    path: str | None = None


class Limits(Message):
    """Limits of each job."""

    max_model_bytes: Annotated[int, BeforeValidator(_bytes), Field(ge=1)] = DEFAULT_MAX_MODEL_BYTES
    epochs_per_round: Annotated[int, Field(ge=1)] | None = None


class Reported(Message):
    """Limits on the metrics and errors that the client reports."""

    metrics: tuple[str, ...] | None = None
    """Names of the metrics; ``None``: all."""
    errors: Literal["type", "message"] = "type"


class Site(Message):
    """A site's policy, from its file and the client's command line."""

    data: Mapping[str, SiteData] = Field(default={})
    """Data sets that jobs may use, by name."""
    trainers: tuple[str, ...] = ()
    """``package.module:Class``, or ``builtin:`` and the name of a model."""
    limits: Limits = Limits()
    report: Reported = Reported()

    is_complete: ClassVar[bool] = False
    """True if everything that is not listed is refused, also built-in models and data."""

    def shown(self, metrics: Mapping[str, float]) -> dict[str, float]:
        """Return the metrics that the server may learn."""
        allowed = self.report.metrics
        return {name: value for name, value in metrics.items() if allowed is None or name in allowed or name == "epoch"}

    def shown_report(self, report: TrainingReport) -> TrainingReport:
        """Return a report of a training with the metrics that the server may learn."""
        epochs = tuple(self.shown(epoch) for epoch in report.epochs)
        return report.model_copy(update={"metrics": self.shown(report.metrics), "epochs": epochs})


class SiteFile(Site):
    """A policy from a file."""

    is_complete: ClassVar[bool] = True


NO_SITE: Final = Site()
"""The policy without a file and options."""


def read_site(file: Path) -> Site:
    """Read a policy.

    Raises:
        SettingsError: It cannot be read, or has an unknown field.
    """
    try:
        document = yaml.safe_load(file.read_text(encoding="utf-8"))
        site = SiteFile.model_validate(document or {})
    except ValidationError as error:
        raise SettingsError(f"{file}: {describe(error, SiteFile)}") from None
    except (OSError, UnicodeDecodeError, yaml.YAMLError) as error:
        raise SettingsError(f"{file} cannot be read: {' '.join(str(error).split())}") from error
    unknown = [name for name in site.trainers if name.startswith(BUILT_IN) and name[len(BUILT_IN) :] not in MODELS]
    if unknown:
        raise SettingsError(f"{file}: trainers: {unknown[0]} is not known; available: {', '.join(MODELS)}")
    data = {name: _resolved(name, entry, file) for name, entry in site.data.items()}
    return site.model_copy(update={"data": data})


def _resolved(name: str, entry: SiteData, file: Path) -> SiteData:
    if kind := DATA_SETS.get(_format(name, entry)):
        read_parameters(kind, entry.model_extra or {}, where=f"{file}: data.{name}", error=SettingsError)
    if entry.path is None:
        return entry
    path = (file.parent / entry.path).resolve()
    if not path.exists():
        raise SettingsError(f"{file}: data: there is no file or folder {path}")
    return entry.model_copy(update={"path": str(path)})


# Decisions


def permitted(site: Site, wanted: ClientConfig) -> ClientConfig:
    """Check a job against the policy, and replace the name of its data set by the file.

    Raises:
        RefusedError: The job is not allowed. The message names the rule, and contains only what the job sent.
    """
    if wanted.role is not Role.TRAINER or wanted.trainer_path is not None or wanted.model_file is not None:
        raise RefusedError("trainers: a member only trains, and accepts neither trainerPath nor modelFile")
    trainer = wanted.trainer or f"{BUILT_IN}{wanted.model.name}"
    if trainer not in site.trainers and (wanted.trainer is not None or site.is_complete):
        hint = "list it in the site's policy" if site.is_complete else "start the client with --trainer"
        raise RefusedError(f"trainers: {trainer!r} is not allowed here; {hint}")
    if wanted.trainer is None and wanted.model.name in MODELS:
        _check_width(wanted.model)
    if wanted.epochs is not None:
        check_epochs(site, wanted.epochs)
    limit = min(wanted.max_model_bytes, MAX_MADE_BYTES, site.limits.max_model_bytes)
    return wanted.model_copy(update={"data": _data(site, wanted), "max_model_bytes": limit})


def check_epochs(site: Site, epochs: int) -> None:
    """Check a training against the policy.

    Raises:
        RefusedError: It has too many epochs.
    """
    most = site.limits.epochs_per_round
    if most is not None and epochs > most:
        raise RefusedError(f"limits.epochsPerRound: {epochs} epochs are more than {most}")


def decisions(site: Site, manifest: Path) -> Iterator[tuple[str, ClientConfig | ClientError]]:
    """Check the job in a manifest: yield each group's name with its client's configuration, or with the refusal.

    Raises:
        SettingsError: The manifest cannot be read.
    """
    try:
        spec = yaml.safe_load(manifest.read_text(encoding="utf-8"))["spec"]
        for group in spec["clientGroups"]:
            data = {**spec.get("data", {"name": "own"}), **group.get("data", {})}
            if partition := data.get("partition"):
                data["partition"] = {**partition, "index": 0, "count": 1}
            model = {name: spec["model"][name] for name in ("name", "parameters", "exclude") if name in spec["model"]}
            about = {"jobUid": "job", "jobName": "job", "name": "client", "trainer": group.get("trainer")}
            about["epochs"] = spec.get("training", {}).get("epochs")
            wanted = ClientConfig.model_validate({**about, "model": model, "data": data})
            try:
                yield group["name"], permitted(site, wanted)
            except ClientError as error:
                yield group["name"], error
    except ValidationError as error:
        raise SettingsError(f"{manifest}: {describe(error, ClientConfig)}") from None
    except (OSError, UnicodeDecodeError, yaml.YAMLError, KeyError, TypeError, ValueError) as error:
        raise SettingsError(f"{manifest} is not a valid manifest: {type(error).__name__}: {error}") from error


def _data(site: Site, wanted: ClientConfig) -> DataConfig:
    data = wanted.data
    if data.path is not None or any("path" in name.lower() for name in data.parameters):
        raise RefusedError("data: a job cannot name files of a member, only data that it was started with")
    entry = site.data.get(data.name)
    if entry is None:
        is_built_in = data.name in DATA_SETS and data.name not in DATA_SETS_WITH_PATH
        if not site.is_complete and (is_built_in or wanted.trainer is not None):  # a trainer may have data of its own
            return _limited(data)
        hint = "list it in the site's policy" if site.is_complete else "start the client with --data NAME=PATH"
        raise RefusedError(f"data: {data.name!r} is not known here; {hint}")
    if entry.path is not None and (data.partition or data.max_train_samples or data.max_test_samples):
        # An update that was trained on a single chosen example reveals it.
        hint = "remove partition, maxTrainSamples and maxTestSamples from the job's data"
        raise RefusedError(f"data: a member uses all of its data {data.name}; a job cannot choose a part: {hint}")
    own = entry.model_extra or {}
    for name, value in own.items():
        if data.parameters.get(name, value) != value:
            raise RefusedError(f"data: {name} of {data.name} is set by the site; remove it from the job's parameters")
    update = {"name": _format(data.name, entry), "path": entry.path, "parameters": {**data.parameters, **own}}
    return _limited(data.model_copy(update=update))


def _format(name: str, entry: SiteData) -> str:
    """Return the built-in data set that reads an entry, or its own name for a trainer that does."""
    return entry.name or FORMATS.get(PurePath(entry.path or "").suffix, name)


def _check_width(model: ModelConfig) -> None:
    settings = read_parameters(MODELS[model.name], model.parameters, where="model.parameters", error=SettingsError)
    if getattr(settings, "layer_width", 0) > MAX_LAYER_WIDTH:
        raise RefusedError(f"limits.maxModelBytes: the layers of a member are at most {MAX_LAYER_WIDTH} wide")


def _limited(data: DataConfig) -> DataConfig:
    """Return the data, unless it would create too many examples."""
    if data.path is not None or data.name not in DATA_SETS:
        return data
    settings = read_parameters(DATA_SETS[data.name], data.parameters, where="data.parameters", error=SettingsError)
    size = getattr(settings, "generated_bytes", 0)
    if size > MAX_MADE_BYTES:
        message = f"the examples have {size} bytes, a member creates at most {MAX_MADE_BYTES}"
        raise RefusedError(f"data: {message}; use fewer samples or features")
    return data


# The audit log


TaskKind: TypeAlias = Literal["join", "init", "train", "evaluate"]
Note: TypeAlias = Callable[[TaskKind, int | None, str | None, int], object]
"""Records a task: its kind, round, the rule that refused it, and the bytes that were sent."""


class Entry(BaseModel):
    """A line of the audit log: a request of the server, and the data that were sent for it."""

    at: datetime
    server: str
    job: Name
    task: TaskKind
    round: int | None = None
    refused: str | None = None
    """The rule, if the task was not allowed."""
    sent_bytes: int = 0
    """Bytes of the update or of the metrics that the server may have received."""


class AuditLog:
    """Writes a line of JSON for each job and task; ``None`` writes nothing."""

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._refusal: tuple[object, ...] | None = None

    def add(self, entry: Entry) -> bool:
        """Write an entry, unless it repeats the last refusal; return whether it is new.

        If the disk is full, the line is lost and the task continues.
        """
        refusal = (entry.server, entry.job, entry.task, entry.round, entry.refused) if entry.refused else None
        if refusal and refusal == self._refusal:
            return False
        self._refusal = refusal
        if self._file is None:
            return True
        try:
            line = json.dumps(entry.model_dump(mode="json", exclude_none=True)).encode() + b"\n"
            with self._file.open("a+b") as stream:
                stream.seek(max(stream.tell() - 1, 0))
                if stream.read(1) not in {b"", b"\n"}:  # the disk was full in the middle of a line
                    line = b"\n" + line
                stream.write(line)
        except OSError as error:
            _log.warning("%s cannot be written: %s", self._file, error.strerror or error)
        return True
