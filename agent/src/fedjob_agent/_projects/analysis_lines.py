"""Write out analyses for the person who approves them. Their texts are quoted, so that they cannot pass for ours."""

from collections.abc import Iterator, Mapping
from typing import Any

from fedjob_agent._dialog.screen import literal
from fedjob_protocol._federation.analyses import Analysis, ListedAnalysis
from fedjob_protocol._federation.projects import Project


def analysis_lines(heading: str, analysis: Analysis) -> Iterator[str]:
    """Yield all that the site compares when it decides whether a job is this analysis."""
    stated = analysis.stated()
    stated.pop("data", None)
    derived = stated.pop("derived", ())
    further = stated.pop("models", ())
    yield f"- {heading}: {_settings(stated)}"
    for column in derived:
        yield f"  where {literal(column['name'])} is {literal(column['expression'])}"
    for model in further:
        yield f"  and the model {literal(model.pop('name'))}, which differs in: {_settings(model) or 'nothing'}"


def entry_lines(entry: ListedAnalysis, project: Project, heading: str = "") -> Iterator[str]:
    """Write out an entry of a project's list."""
    heading += literal(entry.name)
    try:
        yield from analysis_lines(heading, project.analysis_of(entry))
    except ValueError:  # the screen names the error as the obstacle to an approval
        yield f"- {heading}: it is not valid"


def list_changes(approved: Project, amended: Project) -> Iterator[str]:
    """Yield how an amendment changes the list. An entry also changes with a derived column that it uses."""
    before = {entry.name: [*entry_lines(entry, approved)] for entry in approved.analyses}
    for entry in amended.analyses:
        if entry.name not in before:
            yield from entry_lines(entry, amended, "adds the analysis ")
        elif before[entry.name] != [*entry_lines(entry, amended)]:
            (earlier,) = (each for each in approved.analyses if each.name == entry.name)
            yield from entry_lines(earlier, approved, "replaces the analysis ")
            yield from entry_lines(entry, amended, "by ")
    for name in before:
        if all(entry.name != name for entry in amended.analyses):
            yield f"- drops the analysis {literal(name)}"


def _settings(stated: Mapping[str, Any]) -> str:
    return "; ".join(f"{name} {literal(value)}" for name, value in stated.items())
