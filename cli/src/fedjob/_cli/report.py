"""``fedjob report``: write the report of a complete job."""

import os
import re
import sys
from contextlib import suppress
from pathlib import Path

from fedjob._api.report import Report
from fedjob._cli.output import say
from fedjob._cluster.client import Cluster
from fedjob._errors import UsageError
from fedjob._local.folder import RunFolder
from fedjob._local.locations import Location
from fedjob._results.report import read_report
from fedjob._results.source import results_of
from fedjob_operator._report.template_cache import TemplateCache
from fedjob_operator._report.templating import use_cache
from fedjob_protocol._runtime.user import compiled_code_folder


def write_report(
    target: str, cluster: Cluster | None, *, kind: str | None, file: Location | None, figures: str | None
) -> None:
    """Write the report of a job: HTML to a file; JSON and CSV to standard output, unless there is a ``file``."""
    kind = kind or _default_format(file)
    source = results_of(target, cluster)
    report = Report(read_report(source))
    if isinstance(source, RunFolder) and (later := _later_run(Path(target))):
        say(f"note: this is the report of {target}; there is a later run in {later}", stream=sys.stderr)
    with suppress(OSError):  # no folder is writable
        use_cache(TemplateCache(compiled_code_folder(os.environ, "jinja")))
    drawn = [] if figures is None else report.save_figures(figures)
    if file is None and kind != "html":
        say(report.to_text(kind))
    else:
        destination = file or f"{Path(target).resolve().name}-report.html"
        saved = report.save(destination, format=kind)
        say(f"wrote {saved}")
        if figures is not None:
            say(f"wrote {', '.join(drawn)}" if drawn else "the report has no figures")


def _default_format(file: Location | None) -> str:
    """Return the format that a file's ending names, by default html. Refuse an ending that no format has."""
    ending = Path(file or "").suffix.lower().removeprefix(".")
    if ending in ("docx", "odt", "pdf", "xlsx"):
        raise UsageError(
            f"{file}: a report is HTML, JSON or CSV; print its HTML in a browser, or convert it with pandoc"
        )
    return ending if ending in ("json", "csv") else "html"


def _later_run(folder: Path) -> Path | None:
    """Return the newest later run of the same job, if there is one.

    A corrected job runs in ``study-2``, so a user who repeats ``fedjob report runs/study`` gets the old results.
    """
    rerun = re.compile(rf"{re.escape(folder.name)}-[0-9]+")
    files = [RunFolder(path).job_file for path in folder.parent.glob("*-[0-9]*") if rerun.fullmatch(path.name)]
    job_file = RunFolder(folder).job_file
    newest = max([job_file, *filter(Path.is_file, files)], key=lambda file: file.stat().st_mtime)
    return None if newest == job_file else folder.with_name(newest.parent.name)
