"""Draft a strict policy from a site's files."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from os.path import expanduser
from pathlib import Path, PurePath
from typing import Any, Final

from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._federation.folder import AgentFolder
from fedjob_client._federation.offer.catalogue import is_data_name, stated_offer
from fedjob_client._federation.offer.changes import Change, changed, read_change
from fedjob_client._federation.offer.consent import described
from fedjob_client._federation.offer.examples import check_named_texts, example_format, with_classes, with_trainer
from fedjob_client._federation.offer.profiles import NPZ, FileProfile, read_profiles
from fedjob_client._federation.offer.warnings import description, in_policy_terms
from fedjob_client._federation.offer.yaml_text import Document, is_offer, rewritten
from fedjob_client._policy.column_offer import by_name
from fedjob_client._policy.columns import offered_columns
from fedjob_client._policy.examples import set_parameters
from fedjob_client._policy.offers import set_parameters
from fedjob_client._policy.offers import EXAMPLES, OUTCOME, has_parquet, declared_format, is_built_in
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client._policy.policy_file import parse_policy, edited_policy, check_record_rules
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._federation.catalogue import ApprovalMode
from fedjob_protocol._registry.builtin import MODEL_TRAITS
from fedjob_protocol._schemas.study_parameters import ORDINAL
from fedjob_protocol._storage.object_urls import TEST_PATHS, url_parts
from fedjob_protocol._storage.yaml_files import MAX_BYTES
from fedjob_protocol._tables.summary import MIN_CELL, TABLE, Kind, Outcome

_TEMPLATE: Final = f"""\
# The policy of this site. Jobs may do only what it allows, and the coordinator cannot change it.
# Edit it here, or with `fedjob-client set KEY=VALUE`; the agent needs no restart.
# `fedjob-client offer` shows what the coordinator sees.

# Refuse analyses that could single out a patient.
strict: true

# With secureAggregation, the coordinator learns only totals over the sites whose keys you have confirmed.
require: {{}}

# `group` names the column of the patient, so that every limit counts patients. Without it, each row counts as one.
# Columns that are not in `offer` do not exist for jobs. The draft leaves out identifiers, dates and text.
# The coordinator sees the name, kind, unit and categories of each column, and your file has to fit them.
# `allowRare` accepts further values that fewer than minCell patients have, without naming them.
# Of pictures and texts, jobs use only the columns that the entry names, and the coordinator sees label and classes.
# Rules stay here, such as {{from: NAME_IN_THE_FILE, factor: 0.4536, missingValues: [999]}}.
data: {{}}

# The models and methods that jobs may use. FedAvg stands for all that take plain updates.
# Boosted trees need builtin:trees among the trainers. Their histograms can show single rows.
trainers: []
algorithms: [FedAvg, Newton, Study]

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


@dataclass(frozen=True, slots=True)
class Draft:
    """The text of a policy, and the lines that its owner agrees to."""

    text: str
    consent: list[str]


def draft_policy(
    data: Mapping[str, str | Path],
    federation: str,
    *,
    approval: ApprovalMode | str,
    secure: bool,
    code: bool,
    settings: Sequence[str],
) -> Draft:
    """Draft a policy with absolute paths. ``settings`` apply before the files are read. Raises `ClientError`."""
    changes = [*map(read_change, settings)]
    formats = {example_format(name, str(path), changes) or _format(str(path)) for name, path in data.items()}
    has_images = bool(formats - {TABLE, *EXAMPLES})
    models = [
        name
        for name, traits in MODEL_TRAITS.items()
        if traits.outcome is not Outcome.NONE
        and not traits.data_set
        and (has_images or not traits.takes_images)
        and not traits.is_forest  # only the site's owner may list it
    ]
    models = [] if formats and formats <= {*EXAMPLES} else [*models, ORDINAL]
    document = parse_policy(_TEMPLATE) | {
        "trainers": [BUILT_IN + name for name in sorted(models)],
        "approval": str(approval),
        "code": "Ask" if code else "Never",
        "require": {"secureAggregation": {"federation": federation}} if secure else {},
    }
    return with_data(rewritten(_TEMPLATE, document), Path("site.yaml"), federation, data, settings)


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
    declined = [each for each in changes if each.value is None and _is_role(each, data)]
    changes = [each for each in changes if each not in declined]
    # A column, or a part of its description, can only be removed once it has been drafted.
    removals = [each for each in changes if each.value is None and is_offer(each.path[:3]) and each.path[3:]]
    document = changed(
        parse_policy(text) or {}, [*_entries(data, changes), *(each for each in changes if each not in removals)]
    )
    whole = {each.path[1] for each in changes if is_offer(each.path) or (len(each.path), each.path[0]) == (2, "data")}
    document = changed(document, [*_named_columns(document, data.keys() - whole)])
    policy = edited_policy(document, file)
    check_data_names(policy, parse_policy(text), changes)
    added = [name for name in policy.data if name in data]
    examples = [name for name in added if declared_format(policy, name) in EXAMPLES and is_built_in(policy, name)]
    for name in examples:
        check_named_texts(policy, name)
    profiles = read_profiles(policy, policy.data)
    proposals = [change for name in added if name in profiles for change in _roles(policy, name, profiles[name])]
    proposals += [change for name in added if name in profiles for change in _requested(policy, name, profiles[name])]
    if proposals := [change for change in proposals if Change(change.path, None) not in declined]:
        document = changed(document, proposals)
        policy = edited_policy(document, file)
        profiles |= read_profiles(policy, {change.path[1] for change in proposals})
    for name in added:
        is_offered = declared_format(policy, name) == TABLE or policy.data[name].name in EXAMPLES
        if is_offered and not (policy.strict and policy.statistics):
            raise SettingsError(
                f"the offer of {name} needs a strict policy; add --set strict=true --set statistics={{}}"
            )
        if name in profiles:
            entry = _drafted(name, document["data"][name], profiles[name], is_whole=name in whole)
            document = changed(document, [Change(("data", name), with_classes(entry, profiles[name]))])
    if not any(each.path == ("trainers",) for each in changes):
        document = with_trainer(document, policy, examples)
    text = rewritten(text, changed(document, removals))
    return Draft(text, described(checked(text, file, federation), profiles, state_dir, "--set {}".format))


def consent_lines(policy: SitePolicy, state_dir: Path | None = None) -> list[str]:
    """Return the lines for a policy that exists; raise `ClientError`."""
    command = AgentFolder(state_dir or Path(), is_default=state_dir is None).command
    return described(policy, read_profiles(policy, policy.data), state_dir, lambda words: command(f"set {words}"))


def checked(text: str, file: Path, federation: str) -> SitePolicy:
    """Return the policy of a text; raise `SettingsError` if an agent could not use it."""
    if len(text.encode()) > MAX_BYTES:
        raise SettingsError(f"the policy would be larger than {MAX_BYTES:,} bytes; offer fewer columns with categories")
    policy = edited_policy(parse_policy(text), file)
    check_record_rules(policy)
    if (rule := policy.require.federation_rule) and rule.federation != federation:
        raise SettingsError(f"require.secureAggregation names {rule.federation}; write {federation}")
    stated_offer(policy, {})
    return policy


def check_data_names(policy: SitePolicy, before: Document | None, changes: Iterable[Change]) -> None:
    """Raise `SettingsError` if a setting has created a data set without a file, as a misspelt name does."""
    for name in {each.path[1] for each in changes if each.path[0] == "data" and each.path[2:]} & policy.data.keys():
        if not (policy.data[name].path or policy.data[name].name or name in ((before or {}).get("data") or ())):
            raise SettingsError(f"a setting names the data set {name!r}, which has no file; correct the name")


def absolute(change: Change) -> Change:
    """Resolve a file from the current folder, since the policy is in another."""
    if change.path[0] == "bases":
        return Change(change.path, _with_folders(change.value, is_folder=len(change.path) > 1))
    is_file = len(change.path) == 3 and change.path[0] == "data" and change.path[2] in ("path", *TEST_PATHS)
    if not is_file or not isinstance(change.value, str) or url_parts(change.value):
        return change
    return Change(change.path, str(Path(expanduser(change.value)).absolute()))  # noqa: PTH111 - never raises


def _with_folders(value: Any, *, is_folder: bool) -> Any:
    """Resolve the values of the mappings in ``bases``."""
    if isinstance(value, list):
        return [_with_folders(each, is_folder=False) for each in value]
    if isinstance(value, dict):
        return {name: _with_folders(each, is_folder=True) for name, each in value.items()}
    is_path = is_folder and isinstance(value, str) and value
    return str(Path(expanduser(value)).absolute()) if is_path else value  # noqa: PTH111 - never raises


def _format(path: str) -> str | None:
    if path.endswith("/") or Path(path).is_dir():
        return TABLE if has_parquet(path) else None
    return NPZ if PurePath(path).suffix.lower() == ".npz" else TABLE


def _entries(data: Mapping[str, str | Path], changes: Sequence[Change]) -> Iterable[Change]:
    for name, given in data.items():
        if not is_data_name(name):
            raise SettingsError(
                f"--data: {name!r} is no name for jobs; use up to 63 letters and digits, as in patients"
            )
        path = absolute(Change(("data", name, "path"), str(given)))
        if reader := example_format(name, path.value, changes) or _format(path.value):
            yield Change(("data", name, "name"), reader)
        yield path


def _is_role(change: Change, names: Iterable[str]) -> bool:
    return any(change.path == ("data", name, role) for name in names for role in ("group", "split"))


def _roles(policy: SitePolicy, name: str, profile: FileProfile) -> Iterable[Change]:
    """Propose the columns of the patient and of a given split, unless the owner has settled them."""
    given = set_parameters(policy.data[name].model_extra).keys()
    if profile.likely_group is not None and "group" not in given:
        yield Change(("data", name, "group"), profile.likely_group)
    if profile.likely_split is not None and not profile.split_parts_patients and not given & {"heldOut", "testPath"}:
        yield Change(("data", name, "split"), profile.likely_split)


def _requested(policy: SitePolicy, name: str, profile: FileProfile) -> Iterable[Change]:
    """Declare those categories ordinary that a draft would leave out, but that the owner has put into the offer."""
    offered = {*map(name_key, offered_columns(policy.data[name]))}
    doubtful = (column for key, column in profile.columns.items() if key in offered and column.caution)
    if requested := [column.name for column in doubtful if column.kind is Kind.CATEGORY]:
        listed = set_parameters(policy.data[name].model_extra).get("categorical", ())
        yield Change(("data", name, "categorical"), [*listed, *requested])


def _named_columns(document: Document, names: Iterable[str]) -> Iterable[Change]:
    """Add the columns that other settings name to an offer that is not complete yet, which would hide them."""
    for name in names:
        entry = data.get(name) if isinstance(data := document.get("data"), dict) else None
        if not isinstance(entry, dict) or not isinstance(entry.get("offer"), dict):
            continue
        named = (entry[key] for key in (*OUTCOME, "numeric", "categorical") if key in entry)
        for column in (str(cell) for each in named for cell in (each if isinstance(each, list) else [each])):
            if name_key(column) not in map(name_key, entry["offer"]):
                yield Change(("data", name, "offer", column), {})


def _drafted(name: str, entry: Document, profile: FileProfile, *, is_whole: bool) -> Document:
    """Complete an entry. If its owner has set the offer as a whole, no column is added."""
    key = Change(("data", name), None).key
    if profile.problem:
        raise DataError(in_policy_terms(profile.problem, name))
    if profile.has_doubtful_header:
        raise DataError(
            f"{entry['path']}: the names of the columns look like a row of data, which must not be published; add "
            f"--set {key}.header=0 --set '{key}.columns=[age, sex, …]', or set header to the line with the names"
        )
    if not profile.columns:
        return entry
    given = {name_key(at): (at, rule) for at, rule in (by_name(entry["offer"]) if "offer" in entry else {}).items()}
    offer, ignored = {}, {*map(name_key, entry.get("ignore", ()))}
    if lacking := sorted({*given, *ignored} - profile.columns.keys()):
        raise DataError(f"{entry['path']}: has no column {lacking[0]!r} to offer or ignore; correct the name")
    for at, column in profile.columns.items():
        is_usable = column.kind in (Kind.NUMBER, Kind.CATEGORY) and at not in ignored and not column.caution
        if at in given or (is_usable and not (is_whole and given)):
            spelt, rule = given.get(at, (column.name, {}))
            offer[spelt] = rule if "categories" in rule else description(column) | rule
    if not offer:
        remedy = f"if one is misjudged, list it in {key}.numeric or {key}.categorical with --set"
        raise DataError(f"{entry['path']}: has no column of numbers or categories to offer; {remedy}")
    # The first row of a later export must not be taken for names either.
    header = {"header": 0} if profile.begins_with_row else {}
    return {field: value for field, value in entry.items() if field != "offer"} | header | {"offer": offer}
