"""``fedjob validate``: check a manifest without running it."""

from pathlib import Path
from typing import TYPE_CHECKING

from fedjob._cli.output import answer
from fedjob._errors import ManifestError
from fedjob._local.checkout import checked_out
from fedjob._local.code import Code
from fedjob._local.locations import local_path
from fedjob._manifest.checks import home_of
from fedjob._manifest.reading import load_manifest
from fedjob._results.review import UNCHECKED_CATALOGUE, review

if TYPE_CHECKING:
    from fedjob._cluster.client import Cluster


def validate(file: Path, overrides: tuple[str, ...], cluster: "Cluster | None" = None) -> None:
    """Check a manifest, and import its trainers.

    Raises:
        ManifestError: If the job can run neither here nor on a cluster, or a trainer cannot be imported.
    """
    path = local_path(file)
    try:
        home = home_of(path)
        job, code = checked_out(load_manifest(path, overrides), Code(home), home)
        notes, budget = review(job, code, home, cluster)
    except ManifestError as error:
        answer({"problems": error.problems})
        raise
    # All notes are obstacles to a local run, except the one that a federation's catalogue could not be read.
    unchecked = [note.message for note in notes if note.message.startswith(UNCHECKED_CATALOGUE)]
    lines = [f"note: cannot be used with `fedjob run`: {note}" for note in notes if note.message not in unchecked]
    lines += [f"note: {message}" for message in unchecked]
    if cluster:
        lines.append("note: the cluster was not asked whether it accepts the job; `fedjob submit --dry-run` does that")
    document: dict[str, object] = {"job": job.metadata.name, "problems": [], "notes": notes}
    if budget:
        document["budget"] = budget
    answer(document, f"{file}: {job.metadata.name} is valid", *lines)
