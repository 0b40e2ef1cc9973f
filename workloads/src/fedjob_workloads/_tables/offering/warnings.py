"""Warn a site's owner of whatever would make a job's result wrong, or make the site refuse it.

The commands that draft, show or change a policy print these lines, and they stay at the site. Each warning compares an
entry of the policy with the profile of its file, and ends with the setting that helps.

An entry's ``model_extra`` has the parameters for reading its file. A profile's ``patients`` is set only if some patient
has several rows.
"""

import shlex
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from fedjob_agent._offer.changes import dotted_key, in_policy_terms
from fedjob_agent._offer.yaml_text import flow
from fedjob_client._policy.column_offer import ColumnOffer
from fedjob_client._policy.examples import TEXT_COLUMNS, class_names
from fedjob_client._policy.offers import CSV, EXAMPLES, declared_format, is_built_in, set_parameters
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._policy.workload import all_policies
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import IMAGES, TABLE, UNUSABLE, Kind
from fedjob_workloads._tables.offering.profiles import ColumnProfile, FileProfile
from fedjob_workloads._tables.offering.withholding import patient_warnings


def description(column: ColumnProfile) -> dict[str, Any]:
    """Return the fields of an offer that describe a column as it is."""
    fields = {
        "kind": column.kind.value if column.kind and column.kind not in (Kind.EMPTY, Kind.TEXT) else None,
        "unit": column.unit,
        "categories": list(column.common),  # the values that enough patients have
        "allowRare": bool(column.common) and column.has_rare,
    }
    return {key: value for key, value in fields.items() if value}


def _patient_count(profile: FileProfile) -> int:
    return profile.patients or profile.rows or 0


@dataclass(frozen=True, slots=True)
class DataWarnings:
    """The warnings about one data set of a policy. ``command`` turns a ``KEY=VALUE`` into the words that apply it."""

    policy: SitePolicy
    name: str
    command: Callable[[str], str]

    def of(self, profile: FileProfile | None) -> Iterator[str]:
        """Yield a line for each warning, given the profile of the file if it was read."""
        data_format = declared_format(self.policy, self.name)
        offer = self.policy.data[self.name].offer
        if not is_built_in(self.policy, self.name):
            remedy = f"name its format, as in {self._set_in_entry('mnist', 'name')}, or list your trainer in trainers"
            yield f"the policy does not say how it is read; {remedy}"
        elif data_format in (TABLE, CSV) and not offer:
            yield "without an offer, the coordinator sees no columns, and jobs may use all that are not ignored"
        elif data_format in EXAMPLES:
            yield from self._examples(data_format, profile)
        if profile is None:
            return
        yield from (in_policy_terms(line, self.name) for line in (profile.problem, *profile.notes) if line)
        yield from patient_warnings(self.policy, self.name, profile)
        yield from self._roles(profile)
        if not profile.columns:
            return
        if not profile.has_header and "columns" not in (self.policy.data[self.name].model_extra or {}):
            remedy = in_policy_terms("--set 'data.parameters.columns=[age, sex, …]'", self.name)
            yield f"the file has no names, so identifiers may go unnoticed; to name its columns, draft it with {remedy}"
        in_file = {name: profile.columns[name_key(name)] for name in offer if name_key(name) in profile.columns}
        for name in offer:
            yield from self._column(name, offer[name], in_file.get(name))
        # Counts by a guessed column would not foretell refusals.
        counts_guessed_patients = profile.patients is not None and profile.likely_group is not None
        if not counts_guessed_patients:
            yield from self._small_groups(profile, in_file)

    def _roles(self, profile: FileProfile) -> Iterator[str]:
        """Tell which columns name the patient, and the split into training and test rows."""
        parameters = set_parameters(self.policy.data[self.name].model_extra)
        has_fitting_group = "group" in parameters and profile.likely_group is None
        if has_fitting_group and profile.rows is not None:
            counts = f"{profile.patients or profile.rows:,} in {profile.rows:,} rows"
            yield f"every limit counts the patients in {parameters['group']!r} (group): {counts}"
        elif profile.columns and profile.patients is None:
            key = dotted_key("data", self.name, "group")
            yield f"each row counts as another patient; if some have several rows, name their column in {key}"
        split = parameters.get("split", profile.likely_split)
        if profile.split_parts_patients:
            yield f"{split!r} has a patient both in the training and outside it, so jobs cannot use it as the split"
        elif "split" in parameters:
            yield f"{split!r} decides which rows are trained on (split)"
        elif split is not None:
            yield f"jobs may train on the test rows of {split!r}; to obey it: {self._set_in_entry(split, 'split')}"

    def _examples(self, data_format: str, profile: FileProfile | None) -> Iterator[str]:
        parameters = set_parameters(self.policy.data[self.name].model_extra)
        if not self.policy.bases:
            yield f"no pretrained model may be loaded; list those that you agreed on: {self._set(['NAME'], 'bases')}"
        if columns := [repr(parameters[key]) for key in TEXT_COLUMNS if key in parameters]:
            yield f"jobs train on the whole texts in {' and '.join(columns)}, and see no other column of text"
        for workload in all_policies():  # each built-in kind of job, such as fine-tuning
            yield from workload.data_warnings(data_format, has_label="label" in parameters)
        has_class_folders = data_format == IMAGES and "label" not in parameters
        if has_class_folders:
            yield "the names of the folders are the classes, which jobs see; make sure that they name no patient"
        if parameters.keys().isdisjoint({"group", "groupPattern", "testPath"}):
            if has_class_folders:
                remedy = self._set_in_entry("PATTERN", "groupPattern")
            else:
                remedy = self._set_in_entry("COLUMN", "group")
            yield f"if a patient has several examples, keep them together when some are held out: {remedy}"
        if profile and profile.rows is not None:
            yield from self._classes(profile, class_names(parameters.get("classes")))

    def _classes(self, profile: FileProfile, listed: tuple[str, ...] | None) -> Iterator[str]:
        if (limits := self.policy.statistics) is None:
            return
        label = profile.label
        unit = "examples" if profile.patients is None else "patients"
        if label and label.caution and not listed:
            remedy = f"if they name no patient, list them: {self._set_in_entry(['NAME'], 'classes')}"
            yield f"the label {label.caution}, which the catalogue lacks, but a job would learn; {remedy}"
        if label and listed and not set(map(value_key, label.common)).issubset(map(value_key, listed)):
            remedy = self._set_in_entry([*label.common], "classes")
            yield f"every job is refused, since the data have a class that the policy lacks; to offer it: {remedy}"
        if label and label.has_small_group and not limits.allow_small_groups:
            yield f"every job is refused, since some class has fewer than {limits.min_cell} {unit} to train on"
            exception = self._set(True, "statistics", "allowSmallGroups")
            yield f"remove that class; or add it to classes, and accept that a job may show its examples: {exception}"
        if _patient_count(profile) < limits.min_rows:
            yield f"every job is refused, since there are fewer than {limits.min_rows} {unit} (statistics.minRows)"

    def _column(self, name: str, offer: ColumnOffer, column: ColumnProfile | None) -> Iterator[str]:
        if column is None:
            remedy = f"give its name there with {self._set_in_entry('NAME', 'offer', name, 'from')}"
            yield f"every job is refused, since the file has no column {name!r}; {remedy}"
            return
        if column.problem:
            problem = in_policy_terms(column.problem, self.name)
            yield f"jobs that use {name!r} are refused: {problem}{self._repair(name, offer, column)}"
        # The profile has a converted column's new numbers, while missingValues needs those of the file.
        is_converted = offer.factor != 1 or offer.shift
        if column.likely_missing_codes and not is_converted:
            remedy = self._set_in_entry([*offer.missing, *column.likely_missing_codes], "offer", name, "missingValues")
            codes = " or ".join(map(str, column.likely_missing_codes))
            yield f"in {name!r}, {codes} may stand for a missing value; if so: {remedy}"
        elif column.likely_missing_codes:
            remedy = self._set_in_entry([*offer.missing, "CODE"], "offer", name, "missingValues")
            yield f"{name!r} seems to have a code for a missing value; if so: {remedy}"
        if offer.unit and column.unit and name_key(offer.unit) != name_key(column.unit):
            mismatch = f"{name!r} is offered in {offer.unit}, but the file says {column.unit}"
            yield f"{mismatch}; to convert it: {self._set_in_entry('NUMBER', 'offer', name, 'factor')}"
        if column.rarely_used:
            values = shortened([*map(repr, column.rarely_used)], 5)
            min_cell = self.policy.disclosure.min_cell
            yield f"the categories of {name!r} name {values}, which fewer than {min_cell} patients have"

    def _repair(self, name: str, offer: ColumnOffer, column: ColumnProfile) -> str:
        """Suggest the setting that makes the policy agree with a column of the file."""
        if column.kind is None:
            return ""
        if column.kind in UNUSABLE:  # it looks like identifiers, dates or free text
            key = "categorical" if offer.kind == "Category" else "numeric"
            listed = (self.policy.data[self.name].model_extra or {}).get(key, ())
            return f"; if that is a mistake: {self._set_in_entry([*listed, name], key)}"
        kept = offer.model_dump(mode="json", by_alias=True, exclude_defaults=True, exclude={"kind", "categories"})
        return f"; if the file is right: {self._set_in_entry(description(column) | kept, 'offer', name)}"

    def _small_groups(self, profile: FileProfile, columns: Mapping[str, ColumnProfile]) -> Iterator[str]:
        if (limits := self.policy.statistics) is None:
            return
        unit = "rows" if profile.patients is None else "patients"
        if _patient_count(profile) < limits.min_rows:
            remedy = f"to take part, although sums may then show your rows: {self._set(1, 'statistics', 'minRows')}"
            yield f"every job is refused, since the file has fewer than {limits.min_rows} {unit}; {remedy}"
        if limits.allow_small_groups or self.name in self.policy.require.record_privacy:
            return
        # Small groups refuse any use of a column. A rare code among numbers matters only if they become categories.
        small = [name for name, column in columns.items() if column.has_small_group]
        coded = [name for name, column in columns.items() if column.common and column.has_rare and name not in small]
        for names, use in ((small, "such a column"), (coded, "these codes as categories")):
            if names:
                problem = f"fewer than {limits.min_cell} {unit} have some value of {shortened([*map(repr, names)], 20)}"
                yield f"{problem}, so jobs that use {use} are refused"
        if coded and not small:
            yield "jobs that use them as numbers, such as counts, need no change"
        if small:
            joining = self._set_in_entry({"RARE": "OTHER"}, "offer", small[0], "values")
            yield f"to join a rare value with another: {joining}"
            yield f"to accept that a job may show such rows: {self._set(True, 'statistics', 'allowSmallGroups')}"

    def _set_in_entry(self, value: Any, *path: str) -> str:
        """Return the command that sets a key within this data set's entry."""
        return self._set(value, "data", self.name, *path)

    def _set(self, value: Any, *path: str) -> str:
        """Return the command that sets a key of the policy."""
        one_line_yaml = flow(value)
        return self.command(shlex.quote(f"{dotted_key(*path)}={one_line_yaml}"))
