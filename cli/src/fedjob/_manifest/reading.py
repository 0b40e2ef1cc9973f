"""Read a manifest as kubectl does, and validate it as the API server would.

Every command that takes a manifest begins here. The file becomes a document, gets the overrides of ``--set``, and
becomes a `FederatedJob`. All problems are reported at once: one line each, with the field to change.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pydantic import BaseModel, JsonValue, ValidationError

from fedjob._errors import ManifestError
from fedjob._manifest.overrides import apply_overrides
from fedjob_operator._api.problems import Problem, field_model, field_names, problems_of, show
from fedjob_operator._api.resolve import layout
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.privacy import valueless_privacy
from fedjob_protocol._storage.yaml_files import YamlError, read_manifest


def load_manifest(path: Path, overrides: Sequence[str] = ()) -> FederatedJob:
    """Read a manifest, apply overrides, and check everything that can be checked without running it.

    Args:
        path: A YAML or JSON file with one FederatedJob.
        overrides: Changes such as ``spec.rounds=3``, applied in this order.

    Returns:
        The job with its defaults. A status in the file is ignored, as by the API server.

    Raises:
        ManifestError: If the file cannot be read or is not YAML, or the job is not valid.
    """
    return check_document(job_document(read_document(path), str(path)), overrides)


def job_document(document: JsonValue, name: str) -> dict[str, JsonValue]:
    """Return a document if it is that of a FederatedJob; otherwise raise `ManifestError` with its ``name``."""
    if not isinstance(document, dict):
        raise ManifestError([Problem(name, f"is {show(document)}, not a mapping with apiVersion, kind and spec")])
    problems = []
    for field, expected in (("apiVersion", API_VERSION), ("kind", KIND)):
        if field not in document:
            problems.append(Problem(field, "missing"))
        elif document[field] != expected:
            problems.append(Problem(field, f"{show(document[field])} is not {expected}"))
    if problems:  # more problems would only distract
        raise ManifestError(problems)
    return document


def check_document(document: dict[str, JsonValue], overrides: Sequence[str] = ()) -> FederatedJob:
    """Apply overrides to the document of a job, and check it.

    Args:
        document: A manifest's document, with the right kind and version.
        overrides: Changes such as ``spec.rounds=3``, applied in this order.

    Raises:
        ManifestError: If the job is not valid.
    """
    document = apply_overrides(document, overrides)
    document.pop("status", None)
    # A privacy setting without a value would be dropped below, and the job would run unprotected.
    if problems := valueless_privacy(document):
        raise ManifestError(problems)
    try:
        job = FederatedJob.from_document(_without_nulls(FederatedJob, document))
    except ValidationError as error:
        raise ManifestError(problems_of(error, FederatedJob)) from None
    if problems := spec_problems(job.spec):
        raise ManifestError(problems)
    return job


def with_layout(job: FederatedJob) -> FederatedJob:
    """Return a job whose status assigns client indices to its groups, as it would when the job runs."""
    metadata = job.metadata.model_copy(update={"uid": "here"})  # a placeholder, since the job has not been created
    return job.model_copy(update={"status": FederatedJobStatus(layout=layout(job.spec)), "metadata": metadata})


def read_document(path: Path) -> JsonValue:
    """Read a file with one YAML document.

    Raises:
        ManifestError: If it cannot be read, is too large, is not UTF-8 or YAML, or has another number of documents.
    """
    try:
        return read_manifest(path)
    except YamlError as error:
        raise ManifestError([Problem(str(path), str(error))]) from None


def _without_nulls(model: type[BaseModel] | None, value: Any) -> Any:
    """Remove fields without a value, as the API server does. Free-form mappings keep theirs."""
    if isinstance(value, list):
        return [_without_nulls(model, item) for item in value]
    if model is None or not isinstance(value, dict):
        return value
    known = set(field_names(model))
    return {
        name: _without_nulls(field_model(model, name), item)
        for name, item in value.items()
        if item is not None or name not in known  # unknown fields stay, so that they are reported
    }
