"""Keep values that identify patients out of a federation's catalogue, even if the site's policy lists them.

An owner may list ids as categories by mistake. So before the site's offer is published, each listed value is compared
with the profile of its file. The owner is warned of whatever is left out. No file is read here.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path

from fedjob_agent._offer.catalogue import stated_offer
from fedjob_agent._offer.changes import dotted_key
from fedjob_agent._policy.data_files import is_absent_path
from fedjob_client._policy.offers import declared_format
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_protocol._federation.catalogue import OfferedDataSet, SiteOffer
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.offering.profiles import NPZ, ColumnProfile, FileProfile
from fedjob_workloads._tables.offering.row_counts import published_rows


def publishable_offer(
    policy: SitePolicy, profiles: Mapping[str, FileProfile], state_dir: Path | None, *, is_sent: bool = False
) -> SiteOffer:
    """Return an offer without the values of few patients, and without those that could not be checked in the file."""
    rows = published_rows(policy, profiles, state_dir, remembers=is_sent)
    offer = stated_offer(policy, rows, unavailable=_unavailable_data(policy, profiles))
    checked = {name: _data_set(data, profiles[name]) for name, data in offer.data.items() if name in profiles}
    return offer.model_copy(update={"data": {**offer.data, **checked}})


def patient_warnings(policy: SitePolicy, name: str, profile: FileProfile) -> Iterator[str]:
    """Yield a line for each way in which a policy fails to protect the patients of a data set."""
    entry = dotted_key("data", name)
    has_repeated_patients = profile.patients is not None
    if has_repeated_patients and profile.likely_group is not None:
        problem = f"patients seem to have several rows, and jobs may be refused until {entry}.group names them"
        yield f"{problem}; set it to {profile.likely_group!r}, or if they have not, {entry}.oneRowPerPatient to true"
    if has_repeated_patients and name in policy.require.record_privacy:
        yield "require.recordPrivacy protects single rows, but patients have several; keep one row of each"
    for column_name, offered in policy.data[name].offer.items():
        column = profile.columns.get(name_key(column_name))
        if column is None:
            continue
        if column.personal_content and not column.identifies:
            declaration = "numeric" if column.kind is Kind.NUMBER else "categorical"
            remedy = f"remove it from {entry}.offer, or to keep it, list it in {entry}.{declaration}"
            yield f"{column_name!r} is offered, but seems to have {column.personal_content}; {remedy}"
        has_categories = offered.categories or column.kind is Kind.CATEGORY
        if not has_categories:
            continue
        if column.identifies:
            remedy = f"remove it from {entry}.offer, or if that is a mistake, list it in {entry}.categorical"
            yield f"{column_name!r} seems to identify patients, so the catalogue leaves it out; {remedy}"
        elif column.has_unchecked_list and offered.categories:
            problem = f"the many values of {column_name!r} may identify patients"
            remedy = f"set {entry}.group, remove the column, or if they are harmless, list it in {entry}.categorical"
            yield f"{problem}, so the catalogue lacks them, although a job can learn them; {remedy}"
        elif column.personal_values:
            yield f"the catalogue leaves out values of {column_name!r} that few patients have; remove them from {entry}"
    if profile.label and profile.label.personal_values:
        yield f"the catalogue leaves out classes that few patients have; remove them from {entry}.classes"


def _unavailable_data(policy: SitePolicy, profiles: Mapping[str, FileProfile]) -> set[str]:
    """Return the names of the data sets whose files are absent or cannot be read."""
    names = {name for name, entry in policy.data.items() if is_absent_path(entry.path)}
    allows_custom_trainer = policy.code == "Ask" or not all(name.startswith(BUILT_IN) for name in policy.trainers)
    for name, profile in profiles.items():
        # A custom trainer may read an npz file that lacks the arrays that our reader expects.
        may_have_other_arrays = allows_custom_trainer and declared_format(policy, name) == NPZ
        # One row can make a file unreadable, and under differential privacy no single row may show.
        has_record_privacy = name in policy.require.record_privacy
        if profile.problem and not may_have_other_arrays and not has_record_privacy:
            names.add(name)
    return names


def _data_set(data: OfferedDataSet, profile: FileProfile) -> OfferedDataSet:
    """Remove the identifying columns and values from the offer of one data set."""
    has_one_row_per_patient = profile.patients is None
    if data.requires_record_privacy and has_one_row_per_patient:
        # Under differential privacy, removing a value could show that a single row is present or absent.
        return data
    columns = []
    for offered in data.columns or ():
        column = profile.columns.get(name_key(offered.name))
        if column is None or column.kind is None:  # it is absent or unreadable, so its values cannot be checked
            categories = None
        elif column.identifies and offered.categories:
            continue
        else:
            categories = _publishable(offered.categories, column)
        columns.append(offered.model_copy(update={"categories": categories}))
    classes = None if profile.problem else data.classes
    if profile.label is not None:
        classes = _publishable(classes, profile.label)
    return data.model_copy(update={"columns": tuple(columns) or None, "classes": classes})


def _publishable(listed: tuple[str, ...] | None, column: ColumnProfile) -> tuple[str, ...] | None:
    """Return those of the listed values that may be published; ``None`` if there are none."""
    if column.has_unchecked_list:  # many values, and no column of the patient by which to count them
        return None
    common = tuple(value for value in listed or () if value not in column.personal_values)
    return common or None
