"""Draft a policy from a site's files, for ``fedjob-client join`` and ``fedjob-client offer --data``.

The draft offers the columns with numbers or categories, and leaves out identifiers, dates and free text. The owner's
changes win over anything that is drafted. Nothing is stored here.

An entry's *roles* are the columns of the patient and of the split.
"""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path, PurePath
from typing import Final

from fedjob_agent._offer.catalogue import is_data_name
from fedjob_agent._offer.changes import Change, absolute, changed, dotted_key, in_policy_terms, read_change
from fedjob_agent._offer.editing import check_data_names, checked
from fedjob_agent._offer.workload import Draft
from fedjob_agent._offer.yaml_text import Document, is_offer, rewritten
from fedjob_agent._policy.policy_file import edited_policy, parse_policy
from fedjob_client._policy.column_offer import by_name
from fedjob_client._policy.offers import (
    EXAMPLES,
    OUTCOME,
    declared_format,
    has_examples,
    is_parquet_folder,
    set_parameters,
)
from fedjob_client._policy.policy import BUILT_IN, SitePolicy, drafted_algorithms
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._policy.workload import all_policies
from fedjob_protocol._registry.builtin import MODEL_TRAITS, STUDY_FAMILIES, WORKLOAD_OF_MODEL
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import MIN_CELL, TABLE, Kind, Outcome
from fedjob_workloads._tables.offering.examples import check_named_texts, example_format, with_classes, with_trainer
from fedjob_workloads._tables.offering.profiles import NPZ, FileProfile, read_profiles
from fedjob_workloads._tables.offering.review import consent_to
from fedjob_workloads._tables.offering.warnings import description

_WORKLOAD_COMMENTS: Final = "".join(f"# {policy.draft_comment}\n" for policy in all_policies() if policy.draft_comment)

_TEMPLATE: Final = f"""\
# The policy of this site. Jobs may do only what it allows, and the coordinator cannot change it.
# Edit it here, or with `fedjob-client set KEY=VALUE`; the agent needs no restart.
# `fedjob-client offer` shows what the coordinator sees.

# With secureAggregation, the coordinator learns only totals over the sites whose keys you have confirmed.
require: {{}}

# `group` names the column of the patient, so that every limit counts patients. Without it, each row counts as one,
# and a column that repeats like an id makes the site refuse jobs, unless the entry has `oneRowPerPatient: true`.
# Columns that are not in `offer` do not exist for jobs. The draft leaves out identifiers, dates and text.
# The coordinator sees the name, kind, unit and categories of each column, and your file has to fit them.
# `allowRare` accepts further values that fewer than minCell patients have, without naming them.
# Of images and texts, jobs use only the columns that the entry names, and the coordinator sees label and classes.
# Rules stay here, such as {{from: NAME_IN_THE_FILE, factor: 0.4536, missingValues: [999]}}.
data: {{}}

# The models and methods that jobs may use. FedAvg stands for all that take plain updates.
{_WORKLOAD_COMMENTS}trainers: []
algorithms: [{", ".join(drafted_algorithms())}]

statistics:
  # Fewest patients who must have a value before it is named.
  minCell: {MIN_CELL}
  # Each of these can show single rows: smaller groups, nearly the rows of an earlier job, exact times of events.
  allowSmallGroups: false
  allowSimilarRows: false
  allowEventTimes: false

report:
  # Jobs without secure sums may get the metrics and confusion matrix of a model trained on this site's data alone.
  localBaseline: false

# Ask: a person approves each job. Policy: all jobs that this file allows run at once.
approval: Ask

# Never, or Ask: jobs may bring code, which runs with your rights after a person has approved it.
code: Never
"""
"""Demands come before permissions, so a file that is written only in part allows no more than the whole."""


def draft_policy(
    data: Mapping[str, str | Path],
    federation: str,
    *,
    approval: str,
    secure: bool,
    code: bool,
    settings: Sequence[str],
) -> Draft:
    """Draft a policy with absolute paths. ``settings`` apply before the files are read. Raises `ClientError`."""
    changes = [read_change(setting) for setting in settings]
    formats = {example_format(name, str(path), changes) or _format(str(path)) for name, path in data.items()}
    document = parse_policy(_TEMPLATE) | {
        "trainers": [BUILT_IN + name for name in sorted(_usual_models(formats))],
        "approval": str(approval),
        "code": "Ask" if code else "Never",
        "require": {"secureAggregation": {"federation": federation}} if secure else {},
    }
    return with_data(rewritten(_TEMPLATE, document), Path("site.yaml"), federation, data, settings)


def _usual_models(formats: set[str | None]) -> list[str]:
    """Return the models that a draft allows for tables and arrays. A workload's own model needs its own consent."""
    if formats and formats.issubset(EXAMPLES):
        return []
    has_arrays = bool(formats - {TABLE, *EXAMPLES})
    models = list(STUDY_FAMILIES)
    for name, traits in MODEL_TRAITS.items():
        if name in WORKLOAD_OF_MODEL or traits.outcome is Outcome.NONE:
            continue
        if has_arrays or not traits.takes_images:
            models.append(name)
    return models


def with_data(
    text: str,
    file: Path,
    federation: str,
    data: Mapping[str, str | Path],
    settings: Sequence[str],
    state_dir: Path | None = None,
) -> Draft:
    """Add data sets to the text of a policy; raise `ClientError`."""
    changes = [absolute(read_change(setting)) for setting in settings]
    declined = [change for change in changes if _declines_role(change, data)]
    changes = [change for change in changes if change not in declined]
    # A column, or a part of its description, can only be removed once it has been drafted.
    late_changes = [change for change in changes if _removes_from_offer(change)]
    early_changes = [change for change in changes if change not in late_changes]
    with_whole_offer = {_data_name(change) for change in changes if _sets_whole_offer(change)}

    # The owner's settings say how the files are read.
    document = changed(parse_policy(text) or {}, [*_entries(data, changes), *early_changes])
    document = changed(document, list(_named_columns(document, data.keys() - with_whole_offer)))
    policy = edited_policy(document, file)
    check_data_names(policy, parse_policy(text), changes)
    added = [name for name in policy.data if name in data]
    examples = [name for name in added if has_examples(policy, name)]
    for name in examples:
        check_named_texts(policy, name)

    # A first reading proposes settings, such as the column of the patient, that change what a second one counts.
    profiles = read_profiles(policy, policy.data)
    added_profiles = {name: profiles[name] for name in added if name in profiles}
    if proposals := _proposals(policy, added_profiles, declined):
        document = changed(document, proposals)
        policy = edited_policy(document, file)
        profiles |= read_profiles(policy, {_data_name(change) for change in proposals})

    for name in added:
        _check_has_statistics(policy, name)
        if name in profiles:
            entry = _drafted(name, document["data"][name], profiles[name], is_whole=name in with_whole_offer)
            entry = with_classes(entry, profiles[name])
            document = changed(document, [Change(("data", name), entry)])
    owner_sets_trainers = any(change.path == ("trainers",) for change in changes)
    if not owner_sets_trainers:
        document = with_trainer(document, policy, examples)

    text = rewritten(text, changed(document, late_changes))
    policy = checked(text, file, federation)
    consent = consent_to(policy, profiles, state_dir, command=lambda setting: f"--set {setting}")
    return Draft(text, consent)


def _data_name(change: Change) -> str:
    """Return NAME for a change of ``data.NAME``, or of a key below it."""
    return change.path[1]


def _format(path: str) -> str | None:
    """Guess whether a path has a table or arrays; ``None`` for a folder of something else."""
    if path.endswith("/") or Path(path).is_dir():
        return TABLE if is_parquet_folder(path) else None
    return NPZ if PurePath(path).suffix.lower() == ".npz" else TABLE


def _entries(data: Mapping[str, str | Path], changes: Sequence[Change]) -> Iterable[Change]:
    """Yield the changes that add an entry with its format and path for each ``--data NAME=PATH``."""
    for name, file in data.items():
        if not is_data_name(name):
            raise SettingsError(
                f"--data: {name!r} is no name for jobs; use up to 63 letters and digits, as in patients"
            )
        path_change = absolute(Change(("data", name, "path"), str(file)))
        data_format = example_format(name, path_change.value, changes) or _format(path_change.value)
        if data_format:
            yield Change(("data", name, "name"), data_format)
        yield path_change


def _declines_role(change: Change, names: Iterable[str]) -> bool:
    """Return whether a change such as ``data.NAME.group=null`` declines what the draft would propose."""
    role_paths = [("data", name, role) for name in names for role in ("group", "split")]
    return change.value is None and change.path in role_paths


def _removes_from_offer(change: Change) -> bool:
    """Return whether a change removes a key below ``data.NAME.offer``."""
    return change.value is None and len(change.path) > 3 and is_offer(change.path[:3])


def _sets_whole_offer(change: Change) -> bool:
    sets_whole_entry = len(change.path) == 2 and change.path[0] == "data"
    return sets_whole_entry or is_offer(change.path)


def _check_has_statistics(policy: SitePolicy, name: str) -> None:
    sends_summaries = declared_format(policy, name) == TABLE or policy.data[name].name in EXAMPLES
    if sends_summaries and policy.statistics is None:
        raise SettingsError(f"the offer of {name} needs statistics in the policy; add --set statistics={{}}")


def _proposals(policy: SitePolicy, profiles: Mapping[str, FileProfile], declined: Iterable[Change]) -> list[Change]:
    """Return the settings that the files suggest, apart from those that the owner has declined."""
    proposals: list[Change] = []
    for name, profile in profiles.items():
        proposals += _roles(policy, name, profile)
        proposals += _requested(policy, name, profile)
    declined_paths = {change.path for change in declined}
    accepted = [change for change in proposals if change.path not in declined_paths]
    for name, profile in profiles.items():
        if ("data", name, "group") in declined_paths and profile.patients is not None:  # the guess was wrong
            accepted.append(Change(("data", name, "oneRowPerPatient"), value=True))
    return accepted


def _roles(policy: SitePolicy, name: str, profile: FileProfile) -> Iterable[Change]:
    """Propose the columns of the patient and of a given split, unless the owner has settled them."""
    settled = set_parameters(policy.data[name].model_extra).keys()
    if profile.likely_group is not None and "group" not in settled:
        yield Change(("data", name, "group"), profile.likely_group)
    has_other_split = "heldOut" in settled or "testPath" in settled
    if profile.likely_split is not None and not profile.split_parts_patients and not has_other_split:
        yield Change(("data", name, "split"), profile.likely_split)


def _requested(policy: SitePolicy, name: str, profile: FileProfile) -> Iterable[Change]:
    """List in ``categorical`` the columns that look personal, but that the owner has put into the offer.

    Otherwise the site could take them for identifiers, and keep them from jobs.
    """
    offered = {*map(name_key, policy.data[name].offer)}
    suspect = (column for key, column in profile.columns.items() if key in offered and column.caution)
    if requested := [column.name for column in suspect if column.kind is Kind.CATEGORY]:
        listed = set_parameters(policy.data[name].model_extra).get("categorical", ())
        yield Change(("data", name, "categorical"), [*listed, *requested])


def _named_columns(document: Document, names: Iterable[str]) -> Iterable[Change]:
    """Add the columns that settings such as ``label`` name to a partial ``offer``, which would otherwise hide them."""
    entries = document.get("data")
    if not isinstance(entries, dict):
        return
    for name in names:
        entry = entries.get(name)
        if not isinstance(entry, dict) or not isinstance(entry.get("offer"), dict):
            continue
        for parameter in (*OUTCOME, "numeric", "categorical"):
            value = entry.get(parameter, [])
            columns = value if isinstance(value, list) else [value]
            for column in map(str, columns):
                if name_key(column) not in map(name_key, entry["offer"]):
                    yield Change(("data", name, "offer", column), {})


def _drafted(name: str, entry: Document, profile: FileProfile, *, is_whole: bool) -> Document:
    """Complete an entry with the offer of its columns; raise `DataError` if its file cannot be offered.

    ``is_whole`` is true if the owner has set the entire entry or its entire ``offer``, and not single columns.
    """
    key = dotted_key("data", name)
    if profile.problem:
        raise DataError(in_policy_terms(profile.problem, name))
    if profile.has_doubtful_header:
        raise DataError(
            f"{entry['path']}: the names of the columns look like a row of data, which must not be published; add "
            f"--set {key}.header=0 --set '{key}.columns=[age, sex, …]', or set header to the line with the names"
        )
    if not profile.columns:
        return entry
    offer = _drafted_offer(entry, profile, is_whole=is_whole)
    if not offer:
        remedy = f"if one is misjudged, list it in {key}.numeric or {key}.categorical with --set"
        raise DataError(f"{entry['path']}: has no column of numbers or categories to offer; {remedy}")
    completed = {field: value for field, value in entry.items() if field != "offer"}
    if profile.begins_with_row:  # the first row of a later export must not be taken for names either
        completed["header"] = 0
    completed["offer"] = offer
    return completed


def _drafted_offer(entry: Document, profile: FileProfile, *, is_whole: bool) -> Document:
    """Describe the columns that the owner has listed, and unless that list is whole, all other harmless ones."""
    listed = by_name(entry["offer"]) if "offer" in entry else {}
    listed_names = {name_key(name): name for name in listed}
    ignored = set(map(name_key, entry.get("ignore", ())))
    if lacking := ignored.union(listed_names) - profile.columns.keys():
        raise DataError(f"{entry['path']}: has no column {min(lacking)!r} to offer or ignore; correct the name")
    may_add_columns = not (is_whole and listed)
    offer = {}
    for key, column in profile.columns.items():
        is_harmless = column.kind in (Kind.NUMBER, Kind.CATEGORY) and not column.caution
        if key in listed_names:
            name = listed_names[key]
            stated = listed[name]
            offer[name] = stated if "categories" in stated else description(column) | stated
        elif may_add_columns and is_harmless and key not in ignored:
            offer[column.name] = description(column)
    return offer
