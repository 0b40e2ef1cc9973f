"""Check the files that a job has written to `spec.results`."""

import json
from collections.abc import Mapping
from pathlib import Path

import fedjob
from fedjob_protocol._numerics.tensors import sha256_of

REPORTS = frozenset({"report.html", "report.json", "report.csv"})
MODEL = frozenset({"model.safetensors", "model.safetensors.json"})


def files_in(folder: Path) -> dict[str, bytes]:
    """Return the content of each file of a folder."""
    return {file.name: file.read_bytes() for file in folder.iterdir()}


def listed_files(files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the results among a folder's files, which have to be exactly those of its index."""
    results = {name: content for name, content in files.items() if name not in ("started.json", "results.json")}
    entries = {name: {"bytes": len(content), "digest": sha256_of(content)} for name, content in results.items()}
    assert json.loads(files["results.json"])["files"] == entries
    return results


def pulled_files(run: fedjob.Run, folder: Path, **checkpoints: str | None) -> dict[str, bytes]:
    """Return the reports and these models of a run, as a user saves them."""
    folder.mkdir()
    for name in REPORTS:
        run.report().save(folder / name)
    for name, checkpoint in checkpoints.items():
        run.model(checkpoint).save(folder / f"{name}.safetensors")
    return files_in(folder)
