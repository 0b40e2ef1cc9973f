"""Keep values that identify patients out of a federation's catalogue, even if the site's policy lists them.

An owner may list ids as categories by mistake. So before the site's offer is published, each listed value is compared
with the profile of its file. The owner is warned of whatever is left out. No file is read here.
"""

from collections.abc import Iterator, Mapping

from fedjob_agent._offer.changes import dotted_key
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._federation.catalogue import OfferedDataSet, SiteOffer
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.offering.profiles import ColumnProfile, FileProfile


def without_personal_values(offer: SiteOffer, profiles: Mapping[str, FileProfile]) -> SiteOffer:
    """Return an offer without the values of few patients, and without those that could not be checked in the file."""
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
