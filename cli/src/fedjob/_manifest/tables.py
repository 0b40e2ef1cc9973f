"""Draft the manifest of a study from its tables."""

import os
import re
import unicodedata
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from typing import Any, Final

from pydantic.alias_generators import to_snake

from fedjob._errors import FedjobError, ManifestError, UsageError
from fedjob._local.locations import Location
from fedjob._manifest.checks import check_objects
from fedjob._manifest.declared_columns import declare, declare_for_formula
from fedjob._manifest.fields import merged
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._manifest.rehearsal import Rehearsal, rehearse, with_parties
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy, has_trees, study_parameters
from fedjob_operator._api.types import as_object
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_operator._validation.privacy import privacy_problems
from fedjob_operator._validation.rules import builtin_problems, local_problems
from fedjob_operator._validation.tables import table_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit, differential
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import ORDINAL, STUDY, StudyParameters
from fedjob_protocol._tables.columns import level_rows
from fedjob_protocol._tables.fit import NEWTON, FitState
from fedjob_protocol._tables.summary import TABLE, SiteSummary
from fedjob_workloads._studies.draft import census_notes, has_ordered_outcome, has_single_effect
from fedjob_workloads._studies.regression.fit import MAX_STEPS
from fedjob_workloads._trees.draft import (
    early_stopping,
    fitted_to_tables,
    state_values,
    tree_fields,
    without_early_stopping,
)

ROUNDS: Final = 40
STUDY_ROUNDS: Final = 1000
"""A study ends when it has its results, so this only has to be enough for any."""
MAX_STEM: Final = 34
"""Characters of a file's name that its group keeps; with a number, a name has at most 40."""
_COMPRESSED: Final = (".gz", ".bz2", ".xz", ".zst", ".zip")
NUMBERS: Final = "the label has more than two numbers ({} makes them yes and no)"
_ROLES: Final = {
    "group": "patients seem to have several rows, which then stay together",
    "split": "that column seems to mark the training and test rows",
}
_OBSTACLES: Final = {
    FitState.COLLINEAR: "are collinear",
    FitState.SEPARATED: "separate the outcomes",
    FitState.MOVING: "do not converge",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """The user's options for a study."""

    tables: Sequence[Location]
    parameters: Mapping[str, Any]
    """Of the data set."""
    folder: Path
    """Of the manifest; absolute."""
    model: str | None = None
    clients: int | None = None
    """Divide the one table among this many."""
    privacy: Mapping[str, Any] | None = None
    overrides: Sequence[str] = ()
    study: Mapping[str, Any] = field(default_factory=dict)
    """The formula, and the parameters that only a formula has."""
    sites: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """Further parameters of the data set, by the name of a group or of its file."""
    data: str = TABLE
    """The name of the data set."""
    external: Mapping[str, Any] | None = None
    """Instead of `tables`: that field of the group of a federation's sites."""


@dataclass(frozen=True, slots=True)
class Draft:
    """A manifest with its grounds. It runs unless the survey has errors."""

    document: dict[str, Any]
    rehearsal: Rehearsal
    choices: tuple[str, ...]
    """Each choice that was made for the user, with its reason."""
    is_private: bool
    """True with secure sums or differential privacy."""


def draft(request: Request) -> Draft:
    """Choose model and strategy by rehearsing them.

    Raises:
        FedjobError: If the request is incomplete, or a table cannot be read.
    """
    request = _with_group_names(request)
    _check(request)
    check_objects(table for table in request.tables if isinstance(table, str))
    drafted = _for_formula if request.study else _for_label
    found = drafted(request)
    request, proposals = _with_proposals(request, found.rehearsal.proposals)
    request, omissions = _without_personal(request, found.rehearsal.personal)
    if proposals or omissions:
        found = drafted(request)
        found = replace(found, choices=(*proposals, *omissions, *found.choices))
    _check_single_records(found)
    # Only now are model and strategy known, with which an overridden setting of the training has to agree.
    problems = local_problems(check_document(found.document))
    if wrong := [problem for problem in problems if problem.path.startswith("spec.training.")]:
        raise ManifestError(wrong)
    return found


def _with_proposals(request: Request, proposals: Mapping[str, Mapping[str, str]]) -> tuple[Request, list[str]]:
    """Return a request that names the columns of the patient and of a given split, and a note on each."""
    parameters = dict(request.parameters)
    sites = {site: dict(given) for site, given in request.sites.items()}
    notes = []
    for role, reason in _ROLES.items():
        columns = {site: proposed[role] for site, proposed in proposals.items() if role in proposed}
        is_overridden = any(f"parameters.{role}=" in override for override in request.overrides)
        if not columns or is_overridden:
            continue
        names = sorted({*columns.values()})
        if len(columns) == len(proposals) and len(names) == 1:
            parameters[role] = names[0]
            setting = repr(names[0])
        else:
            for site, column in columns.items():
                sites.setdefault(site, {})[role] = column
            setting = _by_site(columns, [*proposals])
        notes.append(f"data.parameters.{role} is {setting}, as {reason}")
    return replace(request, parameters=parameters, sites=sites), notes


def _by_site(columns: Mapping[str, str], sites: Sequence[str]) -> str:
    """Say which site gets which column, and which gets none."""
    parts = []
    for name in dict.fromkeys(columns.values()):
        having = [site for site, column in columns.items() if column == name]
        parts.append(f"{name!r} at {shortened(having, 5)}")
    text = shortened(parts, 5, " and ")
    if others := [site for site in sites if site not in columns]:
        text += f" (none was chosen for {shortened(others, 5)})"
    return text


def _without_personal(request: Request, personal: Mapping[str, str]) -> tuple[Request, list[str]]:
    """Return a request that ignores personal columns, given the content of each, and a note on them."""
    if not personal or any("parameters.ignore=" in override for override in request.overrides):
        return request, []

    def ignoring(parameters: Mapping[str, Any]) -> dict[str, Any]:
        ignored = parameters.get("ignore") or ()
        return {**parameters, "ignore": [*dict.fromkeys([*ignored, *personal])]}

    # A site's list replaces the job's.
    sites = {site: ignoring(given) if "ignore" in given else given for site, given in request.sites.items()}
    columns = shortened([f"{key!r} ({content})" for key, content in personal.items()], 20)
    remedy = "to use one, move it to data.parameters.categorical or numeric"
    note = f"data.parameters.ignore lists columns that seem to be personal: {columns}; {remedy}"
    return replace(request, parameters=ignoring(request.parameters), sites=sites), [note]


def _check_single_records(drafted: Draft) -> None:
    """Raise `UsageError` for noise that is measured for one row, if patients have several."""
    privacy = client_privacy(check_document(drafted.document).spec)
    has_repeats = any(site.summary.patient_rows for site in drafted.rehearsal.survey.sites)
    if has_repeats and differential(privacy, PrivacyUnit.RECORD):
        problem = "unit Record protects single rows, but patients have several"
        raise UsageError(f"privacy.differential: {problem}; keep one row of each, or use Client")


def formula_document(request: Request, sites: int) -> tuple[dict[str, Any], list[str], StudyParameters]:
    """Return the manifest for a formula as far as it needs no data, the choices in it, and the study before them."""
    data = dict(request.parameters)
    given = {**request.study, "model": request.model, "positive": data.pop("positive", None)}
    strategy = {"name": STUDY, "parameters": {name: value for name, value in given.items() if value is not None}}
    document = _document(replace(request, parameters=data), "none", strategy)
    spec, choices = check_document(document).spec, []
    study, privacy = study_parameters(spec), client_privacy(spec)
    if study is None or (privacy and privacy.differential):
        found = "differential privacy rules them out" if study else f"the strategy is {spec.strategy.name}"
        raise UsageError(
            f"a formula needs the exact sums of {STUDY}, but {found}; remove that, or use {option('--label')}"
        )
    if problems := [*builtin_problems(spec), *table_problems(spec)]:
        raise ManifestError(problems)
    if study.model is None and has_ordered_outcome(study):
        document["spec"]["strategy"]["parameters"]["model"] = ORDINAL
    is_open = "site_estimates" not in study.model_fields_set
    if is_open and not privacy and sites > 1 and has_single_effect(study):
        document["spec"]["strategy"]["parameters"]["siteEstimates"] = True
        choices.append(f"siteEstimates is set, so the report also has the effect of {study.by} at each site")
    return document, choices, study


def _for_formula(request: Request) -> Draft:
    document, choices, study = formula_document(request, len(request.tables))
    job = check_document(document)
    privacy = client_privacy(job.spec)
    rehearsal = rehearse(job if privacy and privacy.columns else without_privacy(job), request.folder)
    if privacy and not rehearsal.survey.errors:
        choices += [] if privacy.columns else declare_for_formula(document["spec"], rehearsal)
        check_privacy(document)
        rehearsal = with_parties(job, rehearsal)
    return Draft(document, rehearsal, (*census_notes(study, rehearsal), *choices), is_private=privacy is not None)


def _for_label(request: Request) -> Draft:
    model, reason, found = _chosen(request)
    choices = [f"the model is {model}, as {reason}; {option('--model')} sets another"] if reason else []
    strategy = _strategy(request, model)
    if obstacle := found.fit and _OBSTACLES.get(found.fit.state):
        strategy["parameters"] = {"omitInestimable": True}
    document = _document(request, model, strategy)
    if found.fit and obstacle and document["spec"].get("strategy") == strategy:
        choices.append(
            f"omitInestimable is set, as these columns {obstacle}: {found.fit.message}. Terms that cannot be estimated "
            f"get no number; to choose among them, leave some out with {option('--ignore')}"
        )
    spec = check_document(document).spec
    privacy, is_forest = client_privacy(spec), has_trees(spec)
    choices += fitted_to_tables(document["spec"], found) if is_forest else ()
    if privacy and not found.survey.errors:
        if not privacy.columns and not privacy.differential:  # figures from the data would escape its accounting
            choices += declare(document["spec"], found)
        if is_forest and found.preparation and not found.preparation.classes:
            state_values(document["spec"])
        check_privacy(document)
    if not is_forest:
        choices.append(
            f"this job builds a model to predict; {option('--formula')} estimates effects from all complete rows"
        )
    return Draft(document, found, tuple(choices), is_private=privacy is not None)


def check_privacy(document: dict[str, Any]) -> None:
    """Raise `ManifestError` if a drafted job cannot have its privacy."""
    if problems := list(privacy_problems(check_document(document).spec, is_packed_later=True)):
        raise ManifestError(problems)


def without_privacy(job: FederatedJob) -> FederatedJob:
    """Let a rehearsal find the columns, since all files are here."""
    return job.model_copy(update={"spec": job.spec.model_copy(update={"privacy": None})})


def group_names(tables: Sequence[Path]) -> list[str]:
    """Return distinct names of groups: those of the files, or of their folders if all files have the same."""
    tables = [path.with_suffix("") if path.suffix.lower() in _COMPRESSED else path for path in tables]
    tables = [path.with_suffix("") if path.suffix == ".gz" else path for path in tables]
    are_alike = len({path.stem for path in tables}) == 1 < len({path.parent for path in tables})
    names: list[str] = []
    for path in tables:
        text = unicodedata.normalize("NFKD", (path.parent.name if are_alike else path.stem).casefold())
        words = "-".join(re.findall("[a-z0-9]+", "".join(char for char in text if not unicodedata.combining(char))))
        stem = (words if words[:1].isalpha() else f"site-{words}")[:MAX_STEM].rstrip("-")
        names.append(next(name for at in count(1) if (name := stem if at == 1 else f"{stem}-{at}") not in names))
    return names


def site_of(name: str, tables: Sequence[Location]) -> str:
    """Return the group of the one file that has this name, such as ``koln`` for ``Köln.csv``; otherwise the name."""
    paths = [*map(Path, tables)]
    groups = dict(zip(group_names(paths), paths, strict=True))
    found = [group for group, path in groups.items() if name in (path.stem, path.name, str(path))]
    return found[0] if len(found) == 1 and name not in groups else name


def _with_group_names(request: Request) -> Request:
    sites = {site_of(name, request.tables): own for name, own in request.sites.items()}
    if len(sites) < len(request.sites):
        raise UsageError(f"two of {shortened([*request.sites], 20)} are the same site; join their parameters")
    return replace(request, sites=sites)


def check_outcome(request: Request) -> None:
    """Raise `UsageError` unless a request names its outcome in exactly one way."""
    formula, label, time, event = map(option, ("--formula", "--label", "--time", "--event"))
    outcome, problem = request.parameters.keys() & {"label", "time", "event"}, None
    if request.study and "formula" not in request.study:
        flag = option(f"--{to_snake(min(request.study)).replace('_', '-')}")
        problem = f"{flag} needs a formula; write one such as {formula} 'outcome ~ arm + age', without {label}"
    elif request.study and outcome:
        remedy = "name the outcome before the ~, as in outcome ~ arm or Surv(time, event) ~ arm"
        problem = f"{option(f'--{min(outcome)}')} cannot be combined with {formula}; {remedy}"
    elif not request.study and outcome not in ({"label"}, {"time", "event"}):
        problem = f"give a model such as {formula} 'outcome ~ arm + age'; to predict, "
        problem += f"name the outcome either with {label} COLUMN, or with {time} COLUMN and {event} COLUMN"
    elif model_traits(request.model).is_forest and "label" not in outcome:
        found = "have no formula" if request.study else "predict no time until an event"
        remedy = f"name the column to predict with {label} COLUMN, or remove {option('--model')}"
        problem = f"{request.model} {found}; {remedy}"
    elif not request.study and request.model == ORDINAL:
        problem = f"the model ordinal needs a formula; write one such as {formula} 'grade ~ arm + age', without {label}"
    if problem:
        raise UsageError(problem)


def _check(request: Request) -> None:
    if not (tables := request.tables):
        raise UsageError(f"name the file of each site with {option('--table')} FILE")
    check_outcome(request)
    groups, clients, problem = group_names([*map(Path, tables)]), option("--clients"), None
    if unknown := [name for name in request.sites if name not in groups]:
        problem = f"there is no site {unknown[0]!r}; use the name that its file gives it: {shortened(groups, 20)}"
    elif request.clients and len(tables) > 1:
        problem = f"{clients} divides one table, but there are {len(tables)}; omit it to get a client for each"
    elif len({path if isinstance(path, str) else path.resolve() for path in tables}) < len(tables):
        problem = "--table names a file twice, so its rows would count twice; to divide one file, use --clients"
    if problem:
        raise UsageError(problem)


def stated_model(request: Request) -> tuple[str, str] | None:
    """Return the model that follows from the options alone, and the reason for it."""
    if request.model:
        return request.model, ""
    if "time" in request.parameters:
        return "cox", "the outcome is the time until an event"
    return ("logistic", f"{option('--positive')} makes two classes") if "positive" in request.parameters else None


def label_document(request: Request, model: str) -> dict[str, Any]:
    """Return the manifest for a model to predict, as far as it needs no data."""
    document = _document(request, model, _strategy(request, model))
    spec = check_document(document).spec
    if has_trees(spec) and (problems := [*builtin_problems(spec), *table_problems(spec)]):
        raise ManifestError(problems)
    return document


def _chosen(request: Request) -> tuple[str, str, Rehearsal]:
    """Return the model, the reason for it, and its rehearsal."""

    def tried(model: str) -> Rehearsal:
        job = check_document(label_document(request, model))
        return rehearse(without_privacy(job), request.folder, fits=job.spec.strategy.name == NEWTON)

    if stated := stated_model(request):
        return *stated, tried(stated[0])
    try:
        found = tried("logistic")
    except FedjobError as refusal:
        # A site refuses thousands of labels as classes. Any other error comes again.
        try:
            return "linear", NUMBERS.format(option("--positive")), tried("linear")
        except FedjobError:
            raise refusal from None
    if not any(_has_many_labels(site.summary) for site in found.survey.sites):
        return "logistic", "the label has two classes", found
    labels = level_rows(site.summary.label for site in found.survey.sites)
    if all(re.fullmatch(r"-?[0-9][0-9.]*(e[-+]?[0-9]+)?", key) for key in labels):
        return "linear", NUMBERS.format(option("--positive")), tried("linear")
    return "softmax", "the label has more than two classes", tried("softmax")


def _has_many_labels(site: SiteSummary) -> bool:
    """Look at one site alone: 0 and 1 here with 1 and 2 there is a mismatch, not a measurement."""
    label = site.label
    untold = site.rows - sum(level.rows for level in label.levels)
    most_rows = max(site.min_cell - 1, 1) * (site.patient_rows or 1)
    rare = -(-untold // most_rows) if label.has_rare else 0
    return len(label.levels) + rare > 2


def _strategy(request: Request, model: str) -> dict[str, Any]:
    if model_traits(model).algorithm:
        return {}
    privacy = as_object(_document(request, model, {"name": "FedAvg"})["spec"].get("privacy"))
    if noise := as_object(privacy.get("differential")):
        return {"name": "FedAvg"} | ({"weighting": "Uniform"} if noise.get("unit") == "Client" else {})
    return {"name": NEWTON if model_traits(model).is_regression else "FedAvg"}


def data_and_groups(
    data_set: str, files: Sequence[Location], folder: Path, clients: int | None
) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Return ``data`` and ``clientGroups`` of a manifest in ``folder``: a site for each file, or parts of one."""
    paths = [
        path if isinstance(path, str) else os.path.relpath(path.parent.resolve() / path.name, folder) for path in files
    ]
    data: dict[str, Any] = {"name": data_set}
    groups: list[dict[str, Any]] = [
        {"name": name, "replicas": 1, "data": {"path": path}}
        for name, path in zip(group_names([*map(Path, files)]), paths, strict=True)
    ]
    if clients:
        data |= {"path": paths[0], "partition": {"scheme": "IID"}}
        groups = [{"name": groups[0]["name"], "replicas": clients}]
    return data, groups


def _document(request: Request, model: str, strategy: dict[str, Any]) -> dict[str, Any]:
    data, groups = data_and_groups(request.data, request.tables, request.folder, request.clients)
    if request.external:
        groups = [{"name": "sites", "external": dict(request.external)}]
    for group in groups:
        if own := request.sites.get(group["name"]):
            group.setdefault("data", {})["parameters"] = dict(own)
    rounds = STUDY_ROUNDS if request.study else MAX_STEPS if "parameters" in strategy else ROUNDS
    spec: dict[str, Any] = {"rounds": rounds, "model": {"name": model}, "strategy": strategy}
    if is_forest := model_traits(model).is_forest:
        spec = tree_fields(model)
    elif not request.study and strategy["name"] != NEWTON:
        spec["training"] = {"epochs": 2, "batchSize": 32, "learningRate": model_traits(model).learning_rate}
    data |= {"parameters": dict(request.parameters)} if request.parameters else {}
    spec |= {"data": data, "clientGroups": groups}
    if not request.study:
        protects_clients = "weighting" in strategy  # then they must not send metrics
        spec["evaluation"] = {"modes": [] if protects_clients else ["Clients"]}
    spec |= early_stopping() if is_forest else {}
    if request.privacy is not None:
        spec["privacy"] = merged({}, request.privacy, Privacy)
    document: dict[str, Any] = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "study"}, "spec": spec}
    changed: dict[str, Any] = apply_overrides(document, request.overrides)
    if is_forest and as_object(as_object(changed.get("spec")).get("evaluation")).get("modes") == []:
        without_early_stopping(changed["spec"])
    return changed
