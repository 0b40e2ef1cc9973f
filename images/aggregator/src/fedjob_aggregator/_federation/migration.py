"""Bring a hub's folder of an earlier format to the current one, before anything else reads it.

Each file is replaced as a whole, and ``hub.json`` with the folder's number last. So a crash repeats the migration.
"""

from pathlib import Path
from typing import Any, Final

from pydantic import TypeAdapter

from fedjob_aggregator._federation.folder import FORMAT, HUB_FILE, read_record, write_record
from fedjob_aggregator._federation.project_store import PROJECT_FILE, PROJECTS_FOLDER

_DOCUMENT: Final = TypeAdapter(dict[str, Any])
_RESTORE: Final = "restore it from a backup"


def migrate(folder: Path) -> None:
    """Rewrite a folder of format 1, under its lock. A damaged file raises `FolderError` before any write."""
    hub = read_record(folder / HUB_FILE, _DOCUMENT, _RESTORE)
    files = sorted((folder / PROJECTS_FOLDER).glob(f"*/{PROJECT_FILE}"))
    projects = {file: read_record(file, _DOCUMENT, _RESTORE) for file in files}
    for file, project in projects.items():
        # Release 0.4.0 kept a site's bars only in its answer.
        answered = {site: answer["decision"].get("barred", []) for site, answer in project["answers"].items()}
        write_record(file, _DOCUMENT, project | {"bars": answered | project.get("bars", {})})
    for site in hub["members"]["sites"].values():
        if enrolment := site["enrolment"]:
            enrolment.pop("is_before_projects", None)
            enrolment["protocol"] = 1
    write_record(folder / HUB_FILE, _DOCUMENT, hub | {"format": FORMAT})
