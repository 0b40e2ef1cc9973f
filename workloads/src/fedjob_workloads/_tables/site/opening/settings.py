"""Parse ``data.parameters`` of a table, and check them against the job's model before the file is opened.

At a site, the parameters come partly from the job and partly from the site's policy. Its `Offer` says which.
"""

from collections.abc import Iterable, Iterator

from fedjob_client._datasets.offer import Offer
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.column_rule import Cell
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import MAX_LEVELS, Outcome
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.data_set import TableParameters


def table_settings(config: DataConfig) -> TableParameters:
    """Return the parameters of a table; raise `DataError` if one is wrong."""
    return read_parameters(TableParameters, config.parameters, where="data.parameters", error=DataError)


def check_for_model(settings: TableParameters, model: str | None) -> None:
    """Raise `SettingsError` if the parameters do not fit a built-in model, or with ``None`` a custom trainer."""
    traits = model_traits(model)
    if traits.outcome is Outcome.SURVIVAL:
        survival_model = model
        has_fitting_outcome = _has_only_time_and_event(settings)
    else:
        survival_model = "cox"  # for the message
        has_fitting_outcome = not _has_time_or_event(settings)
    if not has_fitting_outcome:
        raise SettingsError(
            f"data.parameters: the model {survival_model}, and only that, needs time and event instead of label"
        )
    names_classes = bool(settings.positive or settings.classes)
    if traits.outcome is Outcome.VALUES and names_classes:
        raise SettingsError(f"data.parameters: positive and classes are for classes, not for {model}; use logistic")
    is_built_in_classifier = model is not None and traits.outcome is Outcome.CLASSES
    if settings.class_weights and not is_built_in_classifier:
        raise SettingsError("data.parameters.classWeights: is only for the built-in classifiers; remove it")
    if traits.takes_images:
        raise SettingsError(f"model {model}: needs images, not a table; use mlp, or the data set csv with image")


def settings_without_model(settings: TableParameters, offer: Offer | None) -> TableParameters:
    """Return the settings of an analysis with the model ``none``, which by default holds no rows out.

    Raises:
        SettingsError: The job sets a parameter without effect. A site's policy may, since it also serves other jobs.
    """
    set_by_policy = offer.own if offer else frozenset()
    for name in _training_parameters(settings):
        if name not in set_by_policy:
            raise SettingsError(
                f"data.parameters.{name}: the model none has no classes, and fills no missing values; remove it"
            )
    if _has_time_or_event(settings) and not _has_only_time_and_event(settings):
        raise SettingsError("data.parameters: name either a label, or both time and event, or none of them")
    if settings.positive and settings.label is None and settings.event is None:
        raise SettingsError("data.parameters.positive: needs a column; name it as the label or the event")
    held_out = settings.held_out if "held_out" in settings.model_fields_set else 0.0
    return settings.model_copy(update={"held_out": held_out, "classes": None, "class_weights": None})


def column_keys(names: Iterable[Cell | None]) -> frozenset[str]:
    """Return the normalised names of some columns, without those that are ``None``."""
    return frozenset(name_key(name) for name in names if name is not None)


def reference_levels(settings: TableParameters) -> dict[str, str]:
    """Return ``reference`` with normalised names and values, sorted so that it is equal at all sites."""
    pairs = [(name_key(name), value_key(level)) for name, level in settings.reference.items()]
    return dict(sorted(pairs))


def level_orders(settings: TableParameters) -> dict[str, tuple[str, ...]] | None:
    """Return ``order`` in the same form, or ``None`` if it is empty."""
    pairs = [(name_key(name), tuple(map(value_key, levels[:MAX_LEVELS]))) for name, levels in settings.order.items()]
    return dict(sorted(pairs)) or None


def _training_parameters(settings: TableParameters) -> Iterator[str]:
    """Yield the names of the stated parameters that only a model can use."""
    if settings.classes:
        yield "classes"
    if settings.class_weights:
        yield "classWeights"
    if "missing" in settings.model_fields_set and settings.missing == "Fill":
        yield "missing"


def _has_time_or_event(settings: TableParameters) -> bool:
    return settings.time is not None or settings.event is not None


def _has_only_time_and_event(settings: TableParameters) -> bool:
    return settings.time is not None and settings.event is not None and settings.label is None
