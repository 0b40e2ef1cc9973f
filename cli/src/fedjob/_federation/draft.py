"""Draft the manifest of a study from the catalogue, as `fedjob._manifest.tables` does from files. Pure."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from fedjob._errors import DataError, ManifestError, UsageError
from fedjob._federation.checks import Fit, Offers
from fedjob._federation.offered_values import Parts, has_words, name_of, spellings, stated_factors, united
from fedjob._federation.overview import MAX_NAMED
from fedjob._federation.policy_checks import UNEQUAL_WEIGHTS, allows, withholds_curves
from fedjob._manifest.reading import check_document
from fedjob._manifest.tables import (
    NUMBERS,
    Request,
    check_outcome,
    formula_document,
    label_document,
    stated_model,
)
from fedjob._observer import option
from fedjob_operator._api.resolve import has_trees, is_secure, study_parameters, traits
from fedjob_operator._validation.rules import builtin_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.units import OUTCOME, Columns, listed_keys, offered_columns, used_columns
from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._survey.open_label import UNSTATED, are_classes
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.keys import is_number, key_among, name_key, near_names, value_key
from fedjob_protocol._tables.summary import IMAGES, NO, TABLE, TEXTS, UNUSABLE, YES, Outcome
from fedjob_workloads._studies.design.outcome import outcome_of
from fedjob_workloads._trees.draft import state_values, stopping_notes


@dataclass(frozen=True, slots=True)
class FederationDraft:
    """A manifest, with the choices that were made for its author."""

    document: dict[str, Any]
    notes: tuple[str, ...]
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteGroup:
    """The sites of a drafted job, with the fields of its manifest that follow from them."""

    size: int
    external: dict[str, Any]
    privacy: dict[str, Any] | None
    notes: tuple[str, ...]


def group_for(
    name: str, offers: Offers, data: str, privacy: Mapping[str, Any] | None, *, secure: bool | None
) -> SiteGroup:
    """Choose the sites that have some data, and by default secure sums if they are enough."""
    having, notes = {site: offer for site, offer in offers.items() if offer is None or data in offer.data}, []
    if others := [site for site in offers if site not in having]:
        notes.append(f"members leaves out {shortened(others, MAX_NAMED)}, without the data {data}")
    given = dict(privacy or {})
    if secure is None and not given.keys() & {"secureAggregation", "secure_aggregation"}:
        secure = len(having) >= MIN_PARTIES
        notes.append(_sums_note(having))
    return SiteGroup(
        size=len(having),
        external={"federation": name} | ({"members": [*having]} if others else {}),
        privacy=({"secureAggregation": {}, **given} if secure else given) or None,
        notes=tuple(notes),
    )


def draft_for(name: str, offers: Offers, request: Request, *, data: str | None, secure: bool | None) -> FederationDraft:
    """Draft a job for the sites that offer some data; raise `FedjobError` if they would not run it."""
    _check_options(request)
    data = data_name(name, offers, data)
    _check_tables(offers, data)
    group = group_for(name, offers, data, request.privacy, secure=secure)
    request, notes = replace(request, data=data, external=group.external, privacy=group.privacy), [*group.notes]
    document, choices = formula_document(request, group.size)[:2] if request.study else _for_label(request, offers)
    notes += [*choices, *_ignore_partial(document["spec"], Fit(check_document(document), offers))]
    fit = Fit(check_document(document), offers)
    fit.check_columns()
    _check_label(fit)
    notes += _outcome_notes(fit)
    notes += stopping_notes(document["spec"]) if has_trees(fit.job.spec) else ()
    if is_secure(fit.job.spec):
        notes += _for_secure_sums(document["spec"], fit)
    warnings = Fit(check_document(document), offers).check(is_draft=True)
    return FederationDraft(document, (*notes, *fit.notes()), (*warnings, *_idle_ignores(fit), *_lacking_curves(fit)))


def _check_options(request: Request) -> None:
    given = request.parameters
    of_files = {
        "--table": request.tables,
        "--clients": request.clients,
        "--columns": given.get("columns"),
        "--group": given.get("group"),
        "--recode": request.sites or given.get("recode"),
    }
    if flag := next((flag for flag, value in of_files.items() if value), None):
        raise UsageError(f"{option(flag)} is not for a federation, where each site's policy says how its file is read")
    check_outcome(request)


def data_name(federation: str, offers: Offers, given: str | None) -> str:
    """Return the name of the data, by default of the only ones; raise `UsageError` if no site offers them."""
    if not (names := sorted({name for offer in offers.values() if offer for name in offer.data})):
        step = f"wait for {shortened([*offers], MAX_NAMED)} to join" if offers else "invite sites first"
        raise UsageError(
            f"no site of {federation} offers data yet; {step}, and see: fedjob federation show {federation}"
        )
    if given not in names and (given is not None or len(names) > 1):
        found = f"the sites offer {shortened(names, MAX_NAMED)}{f', but not {given!r}' if given else ''}"
        raise UsageError(f"{found}; name one with {option('--data')}")
    return given or names[0]


def _check_tables(offers: Offers, name: str) -> None:
    for site, offer in offers.items():
        if offer and name in offer.data and (reader := offer.data[name].format) not in (None, TABLE):
            tuning = f"to fine-tune a model on them, give only {option('--data')} and {option('--base')}"
            remedy = tuning if reader in (IMAGES, TEXTS) else "write the manifest by hand"
            raise UsageError(f"{site} offers {name} as {reader}, not as a table; {remedy}")


def _sums_note(offers: Offers) -> str:
    demanding = [site for site, offer in offers.items() if offer and offer.requires_secure_aggregation]
    if len(offers) < MIN_PARTIES:
        agreement = "; they agree to that with `fedjob-client confirm`" if demanding else ""
        return (
            f"secure aggregation is off, as it cannot hide fewer than three sites; you see each site's sums{agreement}"
        )
    if demanding:
        return f"secure aggregation is on, as demanded by {shortened(demanding, MAX_NAMED)}"
    return "secure aggregation is on, so you learn only totals; the sites have to confirm the code of their keys"


def _columns(fit: Fit) -> Columns:
    return offered_columns(fit.offers, fit.config.data.name)


def _for_label(request: Request, offers: Offers) -> tuple[dict[str, Any], list[str]]:
    if not (chosen := stated_model(request)):
        fit = Fit(check_document(label_document(request, "logistic")), offers)
        if (label := name_key(request.parameters["label"])) not in _columns(fit):
            fit.check_columns()
        chosen = _model_for(_columns(fit).get(label, {}))
    model, reason = chosen
    document = label_document(request, model)
    if problems := [*builtin_problems(check_document(document).spec)]:
        raise ManifestError(problems)
    return document, [f"the model is {model}, as {reason}; {option('--model')} sets another"] if reason else []


def _model_for(label: Parts) -> tuple[str, str]:
    counts = [len(part.categories) for part in label.values() if part.categories]
    if not counts and not any(part.kind for part in label.values()):
        raise UsageError(f"the catalogue does not tell the kind of the label; name the model with {option('--model')}")
    # Each site counts alone: 0 and 1 here with 1 and 2 there is a mismatch, not a measurement.
    if 2 * len(counts) >= len(label) and max(counts) <= 2 <= len(united(label)):
        return "logistic", "the label has two classes"
    if any(map(has_words, label.values())):
        return "softmax", "the label has more than two classes"
    if len(counts) == len(label) and len(united(label)) == 1:
        raise UsageError(f"the label has only one common value; name the model with {option('--model')}")
    return "linear", NUMBERS.format(option("--positive"))


def _ignore_partial(spec: dict[str, Any], fit: Fit) -> Iterator[str]:
    """Leave out the columns that only some sites offer, unless the job names them."""
    columns, study = _columns(fit), study_parameters(fit.job.spec)
    named = study.selection().read | study.selection().grouping if study else listed_keys(fit.config, *OUTCOME)
    sites = {site for parts in columns.values() for site in parts}
    unnamed = (used_columns(fit.config, columns) - named) & columns.keys()
    if partial := [name_of(columns[key]) for key in in_order(unnamed) if columns[key].keys() != sites]:
        parameters = spec["data"].setdefault("parameters", {})
        parameters["ignore"] = [*parameters.get("ignore", ()), *partial]
        yield f"ignore lists the columns that only some sites offer: {shortened(partial, 20)}"


def _check_label(fit: Fit) -> None:
    """Refuse a label whose listed values show that the job would fail after its approval."""
    parts = _columns(fit).get(min(listed_keys(fit.config, "label", "event"), default=""), {})
    if len(values := spellings(united(parts))) < 2:
        return
    found, given = f"{name_of(parts)} has the values {shortened([*values.values()], 8)}", fit.config.data.parameters
    is_unclear = (
        {*values} != {NO, YES}
        if "event" in given
        else len(values) > 2 and model_traits(fit.config.model.name).is_binary
    )
    if positive := given.get("positive"):
        if not any(key_among(value_key(value), values) in values for value in positive):
            raise DataError(f"{found}, but positive lists none of them; correct it")
    elif is_unclear:
        raise DataError(f"{found}; list those that count as the event in positive")


def _outcome_notes(fit: Fit) -> Iterator[str]:
    """Choose a formula's model and event as its census will, if the catalogue has the values of the outcome."""
    study = study_parameters(fit.job.spec)
    if study is None or (node := study.selection().formula.outcome).kind != "Column":
        return
    key, selection = name_key(node.name), study.selection()
    parts = _columns(fit).get(key, {})
    values, is_listed = spellings(united(parts)), all(part.categories for part in parts.values())
    if (
        len(values) < 2
        or not is_listed
        or (study.subset and len(values) > 2)
        or "reference" in fit.config.data.parameters
    ):
        return
    has_levels = (
        any(map(has_words, parts.values()))
        or key in listed_keys(fit.config, "categorical")
        or key not in selection.plain
    )
    try:
        outcome = outcome_of(
            selection, (*values,) if has_levels else None, values if {*values} <= {*"012"} else ["other"]
        )
    except FormulaError as error:
        raise DataError(str(error)) from None
    if events := shortened([values[level] for level in outcome.events], 8):
        found = f"the model is {outcome.model}, and the event is {node.text} = {events}"
        yield f"{found}; {option('--positive')} sets another"


def _lacking_curves(fit: Fit) -> Iterator[str]:
    study = study_parameters(fit.job.spec)
    if sites := [site for site, offer in fit.offers.items() if study and withholds_curves(study, offer)]:
        found = f"{shortened(sites, MAX_NAMED)}: exact event times are not allowed, so there will be no survival curves"
        grid = f"set {option('--time-grid')} so wide that each site has five events in an average step"
        yield f"{found}; {grid}, or ask for statistics.allowEventTimes"


def _idle_ignores(fit: Fit) -> Iterator[str]:
    columns = _columns(fit)
    for key in sorted(listed_keys(fit.config, "ignore") - columns.keys()) if columns else ():
        hints = (f"; did you mean {name_of(columns[near])!r}?" for near in near_names(key, columns))
        yield f"ignore lists {key!r}, which no site offers{next(hints, '')}"


def weighted_for_masks(spec: dict[str, Any], fit: Fit) -> Iterator[str]:
    """Set the weighting that the sites allow in a secure sum, and yield the notes on such a job."""
    if spec["clientGroups"][0]["external"].get("members"):
        yield "secure aggregation hides a site only among these members; a rerun with one more would show its sums"
    has_free_weights = all(allows(offer, UNEQUAL_WEIGHTS) for offer in fit.offers.values()) and not fit.awaited
    if traits(fit.job.spec).trains and "weighting" not in spec["strategy"] and not has_free_weights:
        spec["strategy"]["weighting"] = "Uniform"
        yield "the weighting is Uniform, as the sites allow no unequal weights in secure aggregation"


def _for_secure_sums(spec: dict[str, Any], fit: Fit) -> Iterator[str]:
    yield from weighted_for_masks(spec, fit)
    if not spec["privacy"].get("columns") and not spec["privacy"].get("differential"):
        if not (declared := [*_declared(fit)]):
            raise DataError(
                "secure aggregation needs a list of the inputs, but the catalogue has none; ask the sites to offer some"
            )
        spec["privacy"]["columns"] = declared
        yield "privacy.columns lists the columns and values of the catalogue; add rare values that you know of"
    given = spec["data"].get("parameters", {})
    given |= {name: str(given[name]) for name in OUTCOME if name in given}
    if model_traits(fit.config.model.name).outcome is not Outcome.CLASSES or given.keys() & {"positive", "classes"}:
        return
    label = name_key(given.get("label", ""))
    if has_trees(fit.job.spec) and _has_values(fit, label):
        state_values(spec)
        yield "the label is listed in numeric, so the trees predict a number; for classes, list them in classes instead"
    elif len(classes := united(_columns(fit).get(label, {}))) < 2:
        raise DataError("the catalogue lacks the classes of the label; list them in classes, or set positive")
    else:
        given["classes"] = classes


def _has_values(fit: Fit, label: str) -> bool:
    """Decide for a model that takes classes or values, as its survey would if the sites told their labels."""
    parts = _columns(fit).get(label, {})
    if label in listed_keys(fit.config, "numeric"):
        return True
    if label in listed_keys(fit.config, "categorical") or any(map(has_words, parts.values())):
        return False
    if not any(part.kind for part in parts.values()):
        raise UsageError(f"the catalogue does not tell the kind of the label; {UNSTATED}")
    numbers = [float(key) for key in spellings(united(parts)) if is_number(key)]
    return 2 * sum(bool(part.categories) for part in parts.values()) < len(parts) or not are_classes(numbers)


def _declared(fit: Fit) -> Iterator[Mapping[str, Any]]:
    columns, study = _columns(fit), study_parameters(fit.job.spec)
    used = used_columns(fit.config, columns) - listed_keys(fit.config, *OUTCOME)
    selection = study.selection(used) if study else None
    factors = stated_factors(fit.config, selection)
    for key in in_order(selection.surveyed & columns.keys()) if selection else filter(used.__contains__, columns):
        parts, name = columns[key], name_of(columns[key])
        if any(part.kind in UNUSABLE for part in parts.values()):
            continue
        if key not in factors and not any(map(has_words, parts.values())):
            yield {"name": name}
        elif len(values := united(parts)) > (0 if study else 1):
            yield {"name": name, "categories": values}
        elif study or key in factors:
            remedy = "ask the sites to list its categories in their offers, or set spec.privacy.columns"
            raise DataError(
                f"secure aggregation needs the values of column {name!r}, which the catalogue lacks; {remedy}"
            )
