"""Write a project's consent screen: who asks and why, for which data, and what differs from the site's policy.

It is for the people who answer for a site's data, who need not be programmers. The coordinator's texts are quoted, so
that they cannot pass for ours. No file is read.
"""

from collections.abc import Iterable, Iterator, Sequence

from fedjob_agent._dialog.screen import Section, literal, section
from fedjob_agent._projects.analysis_lines import entry_lines, list_changes
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._policy.mandate import differences
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.projects import COORDINATOR, FEW_GAPS, REFRESH_RULE, Project
from fedjob_protocol._policy.workload import WorkloadPolicy
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._registry.builtin import WORKLOAD_PARTS
from fedjob_protocol._registry.workloads import is_installed, load_part


def described(project: Project, policy: SitePolicy, federation: Iterable[str]) -> list[Section]:
    """Describe a project, given the names of all sites of the ``federation``."""
    limits = policy.disclosure
    left_out = [name for name in federation if name not in project.sites]
    return [
        *section("Who asks, and why", _askers(project)),
        *section("Which data, and for how long", _data(project, limits.min_cell)),
        *section("Which analyses", _analyses(project, policy)),
        *section("What leaves this site", _sent(project)),
        *section("Where the rules differ from your policy", _rules(project, limits, left_out)),
        *section("What risk remains", _risks(project, limits)),
        *section("If a patient or your site withdraws", _withdrawal()),
    ]


def changes(approved: Project, amended: Project) -> Iterator[str]:
    """Yield a line for each change that an amendment makes."""
    lists = ("researchers", "columns", "complete", "workloads")
    for field in lists:
        yield from _list_changes(field, getattr(approved, field), getattr(amended, field))
    for name, key in amended.keys.items():
        if approved.keys.get(name, key) != key:
            yield f"{name} has a new key; ask that person whether it is theirs"
    before = {column.name: column for column in approved.declared}
    after = {column.name: column for column in amended.declared}
    for name in amended.columns:
        if name in approved.columns and before.get(name) != after.get(name):
            yield f"{_column(name, before.get(name))} -> {_column(name, after.get(name))}"
    for name in approved.derived | amended.derived:
        if name not in amended.derived:
            yield f"derived: drops {literal(name)}"
        elif approved.derived.get(name) != amended.derived[name]:
            yield f"derived: defines {literal(name)} as {literal(amended.derived[name])}"
    yield from list_changes(approved, amended)
    for path, (old, new) in differences(approved, amended).items():
        if path.partition(".")[0] not in (*lists, "keys", "declared", "derived", "analyses"):
            yield f"{path}: {literal(old)} -> {literal(new)}"
    if amended.refresh != approved.refresh:
        yield from _refresh(amended)


def pause_lines(cause: str) -> Iterator[str]:
    """Yield why a project is paused, and what a person accepts by letting it go on."""
    yield f"Cause: {cause}"
    yield (
        "If you approve it again, analyses go on. Someone who compares their totals with earlier ones may then work "
        "out the values of single patients, also of one who has withdrawn."
    )


def _refresh(project: Project) -> Iterator[str]:
    yield "Your site reads its table again, and adds new patients to the project."
    if len(project.sites) >= MIN_PARTIES:
        yield f"{REFRESH_RULE.capitalize()}."


def _list_changes(field: str, old: Sequence[str], new: Sequence[str]) -> Iterator[str]:
    if added := [name for name in new if name not in old]:
        yield f"{field}: adds {_quoted(added)}"
    if dropped := [name for name in old if name not in new]:
        yield f"{field}: drops {_quoted(dropped)}"


def _askers(project: Project) -> Iterator[str]:
    yield f"Purpose: {literal(' '.join(project.purpose.split()))}"
    yield f"Ethics vote or contract: {literal(project.reference) if project.reference else 'none is named'}"
    for name, key in project.keys.items():
        meaning = " (anyone who can submit jobs at the hub)" if name == COORDINATOR else ""
        yield f"Researcher: {name}{meaning}, with the key {key}"
    yield f"Sites: {', '.join(project.sites)}"
    yield "The coordinator has written this. fedjob checks who signs an analysis, but not that it serves the purpose."


def _data(project: Project, min_cell: int) -> Iterator[str]:
    declared = {column.name: column for column in project.declared}
    yield f"Only these columns of {project.data}:"
    for name in project.columns:
        yield f"- {_column(name, declared.get(name))}"
    if project.derived:
        yield "Analyses may also use these computed columns. Ask why each is needed, since one could aim at a patient:"
    for name, expression in project.derived.items():
        yield f"- {literal(name)}, defined as {literal(expression)}"
    if project.subset:
        yield f"Only the patients with {literal(project.subset)}"
    if project.complete:
        yield f"Only the patients with a value in each of {_quoted(project.complete)}"
    if project.analyses and not project.keep_incomplete and len(project.sites) >= MIN_PARTIES:
        yield (
            f"If fewer than {FEW_GAPS * min_cell} of your patients lack the values that tell the rows of two listed "
            "models apart, or of a model and the project, they are left out, since a subtraction could show them. "
            "That takes at most a tenth of your patients, and never changes rows that have been analysed. "
            "Reports give their number for all sites together, unless it is small."
        )
    yield "When you approve, your site keeps its own copy of these rows. Later exports do not change it."
    yield f"The last day is {project.until} (UTC). Your site then deletes the copy."


def _analyses(project: Project, policy: SitePolicy) -> Iterator[str]:
    if project.analyses:
        yield "The researchers can run these as often as they like, without asking you:"
    else:
        yield "The project lists none."
    for entry in project.analyses:
        yield from entry_lines(entry, project)
    if policy.trust_researchers:
        yield "Any other runs without asking you too, since your policy has trustResearchers: true."
    else:
        yield "Any other waits for your approval, and then counts as listed. No sum leaves your site before that."
    yield "One that brings code, or asks for an exception to the rules, waits for you each time."


def _column(name: str, column: OfferedColumn | None) -> str:
    parts = [literal(name)]
    if column and column.kind:
        parts.append(f"({column.kind.lower()})")
    if column and column.unit:
        parts.append(f"in {literal(column.unit)}")
    if column and column.categories:
        parts.append(f"with the values {_quoted(column.categories)}")
    return " ".join(parts)


def _sent(project: Project) -> Iterator[str]:
    yield f"Kinds of analysis: {', '.join(map(_explained, project.workloads))}"
    yield "The rows stay here. With your approval, the rounded share of missing values in each column leaves."
    yield "For each analysis, counts and sums over your patients go to the hub, the coordinator's server."
    yield "The researchers, the coordinator and the sites get its report and its model."
    yield "Each message has a line in your audit log, with the names of the researcher and the project."


def _explained(workload: str) -> str:
    policy = (
        load_part(workload, "policy", WorkloadPolicy) if workload in WORKLOAD_PARTS and is_installed(workload) else None
    )
    return f"{workload} ({policy.explanation})" if policy and policy.explanation else workload


def _rules(project: Project, limits: Disclosure, left_out: Sequence[str]) -> Iterator[str]:
    if len(project.sites) >= MIN_PARTIES:
        yield (
            f"In this project, the limit of {limits.min_cell} patients applies to all sites together. Your site may "
            "add sums about fewer patients, even one. They are masked, and only totals can be read."
        )
        yield (
            "Before each analysis, the sites check that its groups, also combined with the project's earlier ones, "
            f"cover at least {limits.min_cell} patients after any one site has subtracted its own."
        )
        yield "Your limits on the fewest patients in a model, and on its size, also apply to all sites together."
        yield "An analysis that shows your site's own sums has to meet your limits with your patients alone."
        yield (
            "Your patients help to hide those of the other sites. So after the first analysis, your site refuses other "
            "jobs and projects that share patients and columns with this one, also after the end. If such a job came "
            "first, it refuses the project's analyses. If all the project's sites agree, you can lift both with "
            "statistics.allowOverlapWith in your policy."
        )
        if left_out:
            yield f"The totals leave out {', '.join(left_out)}. Your approval allows that for this project only."
    yield "Everything else in your policy still applies. If you stop offering one of its columns, the project stops."


def _risks(project: Project, limits: Disclosure) -> Iterator[str]:
    yield (
        "This is no guarantee of anonymity. The checks stop accidents, but exact results can be combined to show a "
        "single patient. So ask why each analysis is needed, above all if two differ only slightly."
    )
    if len(project.sites) >= MIN_PARTIES:
        yield (
            "The researchers can work out some small counts from reports. "
            "The hub and the sites learn more of them, also for refused analyses."
        )
        yield "If a model adjusts for the site, they all may estimate your site's sums, even about one patient."
    else:
        yield (
            f"With fewer than {MIN_PARTIES} sites nothing is masked: "
            "the coordinator and the researchers can see your site's own figures."
        )
    yield "A refusal tells the researcher that a group is small. That can confirm a guess about a patient."
    yield "If all in a group share a diagnosis, the totals show it."
    yield "Extreme values can show in reports, and medians show the hub which values occur."
    yield (
        "A researcher, the hub or a site may work out values in a small group from the totals, "
        "by trying possibilities, by knowing its other patients, or from other studies of them."
    )
    yield "The checks do not protect against two sites that work together, or a hub or site that changes the software."
    checked = Project.model_fields["workloads"].default
    if unchecked := [name for name in project.workloads if name not in checked]:
        yield f"The checks do not cover {', '.join(unchecked)}, whose totals can show single patients."
    if limits.allow_event_times:
        yield "Your policy allows exact event times. Their totals can show single patients despite the checks."


def _withdrawal() -> Iterator[str]:
    yield (
        "When you remove a patient who withdraws, that patient is deleted at once. Earlier results remain. To hide the "
        "change, your site leaves out a random group with that patient, for good: often dozens of patients, and over "
        "a hundred after large models. Estimates lose precision, and can be biased. If no group hides the patient, "
        "the project pauses; that is likely at a small site."
    )
    yield (
        "Comparing results shows that group's totals. Someone who knows who has withdrawn can rule out the categories "
        "that the group lacks, and learn more if they know some of the patient's values. A pause suggests a rare value."
    )
    yield "You can bar a researcher at any time."
    yield "You can also withdraw your approval. That deletes the copy, and ends the project for good, for all sites."


def _quoted(names: Iterable[str]) -> str:
    return ", ".join(map(literal, names))
