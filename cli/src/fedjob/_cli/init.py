"""``fedjob init``: write a manifest, from a template or from a Flower app."""

import sys
from collections.abc import Sequence
from pathlib import Path

from fedjob._cli.new_manifest import is_replaceable
from fedjob._cli.output import answer, say
from fedjob._errors import FedjobError, UsageError
from fedjob._flower.overrides import clients_in
from fedjob._manifest.flower import app_document, app_files, left_out
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._manifest.template import TEMPLATE, WITH_BASELINE


def init(
    file: Path | None,
    flower: Path | None,
    overrides: Sequence[str] = (),
    *,
    substitute: bool = False,
    local_baseline: bool = False,
    force: bool = False,
) -> None:
    """Write a manifest.

    Args:
        file: The manifest; ``None`` means ``job.yaml``.
        flower: Folder of a Flower app, which gets a manifest and a Dockerfile; ``None`` writes the template.
        overrides: Changes of the app's manifest.
        substitute: Use fedjob's most similar strategy, leaving out what a manifest cannot do of the app's own.
        local_baseline: Turn that setting on in the template.
        force: Replace an existing manifest. Other files are never replaced.

    Raises:
        FedjobError: If a file exists or cannot be written, or the Flower app cannot be read.
    """
    default_folder = flower or Path()
    file = file or default_folder / "job.yaml"
    files = {file: WITH_BASELINE if local_baseline else TEMPLATE}
    if flower is not None:
        document = app_document(flower, clients=clients_in(overrides), substitute=substitute)
        check_document(document, overrides)
        omitted_parts = left_out(document["metadata"].get("annotations", {}))
        for line in omitted_parts:
            say(f"warning: {line}", stream=sys.stderr)
        files[file], dockerfile = app_files(flower, apply_overrides(document, overrides))
        if (flower / "Dockerfile").exists():
            say(f"kept {flower / 'Dockerfile'}")
        else:
            files[flower / "Dockerfile"] = dockerfile
    for path, text in files.items():
        try:
            mode = "w" if force and is_replaceable(path) else "x"
            with path.open(mode, encoding="utf-8") as stream:
                stream.write(text)
        except FileExistsError:
            message = f"{path} already exists; use another file, or remove it"
            if is_replaceable(path):
                message += ", or replace it with --force"
            elif force:
                message += " (--force replaces only a manifest)"
            raise UsageError(message) from None
        except OSError as error:
            raise FedjobError(f"{path}: {error.strerror or error}") from error
        say(f"wrote {path}")
    say(f"run it with: fedjob run {file}")
    answer({"files": [str(path) for path in files]})
