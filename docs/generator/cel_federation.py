"""The refusals of jobs for a federation in CEL, mirroring `fedjob_operator._validation.rules.unsupported_on_cluster`.

Each rule is written for a spec ``s`` and its federation's group ``f``. A stored job that breaks a rule stays writable,
so that it can be suspended or corrected. CEL cannot read free-form parameters, or ask a hub for its sites.
"""

import re
from typing import Final

from fedjob_operator._validation.code import NEEDS_SOURCE
from fedjob_operator._validation.federation import (
    DIVISIBLE_DATA,
    NO_DATA_PATH,
    NO_EVALUATOR_DATA,
    NO_INITIAL_FILE,
    NO_MASKED_LAYERS,
    NO_MASKED_MEMORY,
    NO_PART_OF_DATA,
    NO_VECTORIZED_IMAGE,
)
from fedjob_protocol._privacy.settings import MAX_PARTIES, MIN_PARTIES
from fedjob_protocol._registry.builtin import DATA_SETS, MODEL_TRAITS, TRAITS
from fedjob_protocol._tables.summary import IMAGES, TEXTS, Outcome
from fedjob_protocol.config import CLAIM_FOLDER
from generator.cel import FORBIDDEN, INVALID, REQUIRED, Validation, let


def _refusal(field: str, is_refused: str, message: str, reason: str = FORBIDDEN) -> Validation:
    """Return the rule that refuses a federation's job if an expression is true."""
    is_federation = "has(f.external) && has(f.external.federation)"
    is_broken = f"s.clientGroups.exists(f, {is_federation} && ({is_refused}))"
    if not re.search(r"\bf\.", is_refused):  # a loop within a loop would exceed the API server's cost limit
        is_broken = f"s.clientGroups.exists(f, {is_federation}) && ({is_refused})"
    return Validation(
        exempt=f"!{let('s', 'self', is_broken)}",  # this part comes first, and settles the usual case
        rule=f"oldSelf.hasValue() && {let('s', 'oldSelf.value()', is_broken)}",
        message=message,
        field=field,
        reason=reason,
    )


def _has_trait(name: str, alias: str, *, value: bool = True) -> str:
    """Return an expression that is true if the job's algorithm has a trait. A built-in model may bring its own."""
    built_in = [algorithm for algorithm, traits in TRAITS.items() if bool(getattr(traits, name)) == value]
    declared = f"s.strategy.?traits.?{alias}.orValue({str(not value).lower()}) == {str(value).lower()}"
    of_strategy = f"s.strategy.name in {built_in} || !(s.strategy.name in {[*TRAITS]}) && {declared}"
    if models := [model for model, traits in MODEL_TRAITS.items() if traits.algorithm in built_in]:
        return f"({of_strategy} || s.model.name in {models} && s.clientGroups.exists(g, !has(g.trainer)))"
    return f"({of_strategy})"


def _has_data_field(name: str) -> str:
    """Return an expression that is true if the sites' data have a field. An override with a name inherits nothing."""
    return f"f.?data.?{name}.hasValue() || !f.?data.?name.hasValue() && s.?data.?{name}.hasValue()"


def _is_below(field: str, count: str) -> str:
    """Return an expression that is true if a number or percentage of the listed sites is set, and below a count."""
    share = f"(int({field}.substring(0, {field}.size() - 1)) * {_SITES} + 99) / 100"
    is_share = f"{field}.matches('^[0-9]{{1,3}}%$')"
    return f"has({field}) && (type({field}) == int ? int({field}) < {count} : {is_share} && {share} < {count})"


_SITES: Final = "f.external.members.size()"
"""0 until the hub has listed them."""
_ARE_ALL_LISTED: Final = f"s.clientGroups.size() == 1 && {_SITES} > 0"
_IS_SECURE: Final = "s.?privacy.?secureAggregation.hasValue()"
_MIN_PARTIES: Final = f"s.?privacy.?secureAggregation.?minParties.orValue({MIN_PARTIES})"
_IS_ANALYSIS: Final = _has_trait("trains", "trains", value=False)
_HAS_OWN_ALGORITHM: Final = "s.strategy.name.contains(':')"
_PER_ROUND: Final = "s.roundPolicy.clientsPerRound"

_TRAINING_PODS: Final = (
    _refusal(
        ".clientGroups",
        f"has(f.image) && ({_IS_ANALYSIS} || {_has_trait('has_queries', 'hasQueries')})",
        "image is for training pods, but sites run this algorithm without one; remove it",
    ),
    _refusal(".clientGroups", "has(f.image) && s.training.?vectorize.orValue(false)", f"image {NO_VECTORIZED_IMAGE}"),
    _refusal(".clientPods", "s.clientPods == 'PerRound'", "cannot be PerRound with an external group; remove it"),
)

_READERS: Final = {
    name: [model for model, traits in MODEL_TRAITS.items() if traits.data_set == name] for name in (IMAGES, TEXTS)
}
_LACKS_FILES: Final = " || ".join(
    f"s.data.name == '{name}' && !(s.model.name in {models})" for name, models in _READERS.items()
)
_WITHOUT_OUTCOME: Final = [name for name, traits in MODEL_TRAITS.items() if traits.outcome is Outcome.NONE]
_HAS_ONE_NODE: Final = "s.clientGroups[0].?nodes.orValue(1) == 1"
"""Otherwise the clients evaluate in place of an evaluator."""
_DATA: Final = (
    _refusal(
        ".clientGroups",
        _has_data_field("claimName"),
        "data.claimName is not for a federation, whose sites have their own volumes; set data.name to the data set "
        "that they offer, and claimName only in the data of groups with pods, and in spec.evaluation.data",
    ),
    _refusal(".clientGroups", _has_data_field("path"), f"data.path {NO_DATA_PATH}"),
    _refusal(
        ".clientGroups",
        f"!(f.?data.?name.or(s.?data.?name).orValue('') in {[*DIVISIBLE_DATA]}) && "
        f"({' || '.join(map(_has_data_field, ('partition', 'maxTrainSamples', 'maxTestSamples')))})",
        NO_PART_OF_DATA,
    ),
    _refusal(
        ".evaluation.modes",
        "s.clientGroups.size() == 1 && 'Evaluator' in s.evaluation.modes && !has(s.evaluation.data) && "
        f"!has(s.evaluation.template) && {_HAS_ONE_NODE} && has(s.clientGroups[0].args) && "
        f"s.clientGroups[0].args.exists(a, a.contains('{CLAIM_FOLDER}'))",
        NO_EVALUATOR_DATA,
    ),
    _refusal(".model.initFrom", "has(s.model.initFrom) && !has(s.model.initFrom.federatedJob)", NO_INITIAL_FILE),
    _refusal(
        ".data.name",
        "s.clientGroups.size() == 1 && !has(f.trainer) && !has(f.image) && !f.?data.?name.hasValue() && "
        "'Evaluator' in s.evaluation.modes && !has(s.evaluation.data) && s.model.exclude.size() == 0 && "
        f"!(s.model.name in {_WITHOUT_OUTCOME}) && !{_IS_ANALYSIS} && "
        f"has(s.data) && (!(s.data.name in {[*DATA_SETS]}) || {_LACKS_FILES})",
        "the evaluator has no such data, only the sites have; set spec.evaluation.modes to [Clients], or "
        "spec.evaluation.data; [] turns evaluation off",
        INVALID,
    ),
)

_IS_FOLLOWED: Final = (
    f"g.name == s.clientGroups[0].name && ('Evaluator' in s.evaluation.modes && {_HAS_ONE_NODE} || "
    "s.serve.replicas > 0)"
)
"""True if the evaluator or the model servers have the trainer of the group ``g``."""
_GETS_CODE: Final = (
    f"s.code.groups.size() > 0 ? g.name in s.code.groups : (!has(g.external) || has(s.code.git) || {_IS_FOLLOWED})"
)
_CODE: Final = (
    _refusal(".code.requirements", "has(s.code) && !has(s.code.git) && !has(s.code.configMap)", NEEDS_SOURCE),
    _refusal(
        ".code.groups",
        "has(s.code) && s.code.groups.exists(name, "
        f"!s.clientGroups.exists(g, g.name == name && (has(g.trainer) || {_HAS_OWN_ALGORITHM})))",
        "lists a name that no group with a trainer has",
        INVALID,
    ),
    _refusal(
        ".code",
        f"has(s.code) && (has(s.code.git) || has(s.code.requirements)) && !{_HAS_OWN_ALGORITHM} && "
        f"!s.clientGroups.exists(g, has(g.trainer) && ({_GETS_CODE}))",
        "reaches no trainer; list a group with one in code.groups, or remove git and requirements",
    ),
)

_MASKS: Final = (
    _refusal(".model.exclude", f"{_IS_SECURE} && s.model.exclude.size() > 0", NO_MASKED_LAYERS),
    _refusal(".strategy.name", f"{_IS_SECURE} && {_has_trait('keeps_memory', 'keepsMemory')}", NO_MASKED_MEMORY),
    _refusal(
        ".clientGroups",
        f"{_IS_SECURE} && {_ARE_ALL_LISTED} && ({_SITES} < {_MIN_PARTIES} || "
        f"{_SITES} > {MAX_PARTIES} && (!has({_PER_ROUND}) || 'Clients' in s.evaluation.modes))",
        f"secure aggregation needs from minParties to {MAX_PARTIES} sites; change external.members, or remove "
        "spec.privacy if the sites agree to do without it",
        INVALID,
    ),
    _refusal(
        ".roundPolicy",
        f"{_IS_SECURE} && (s.roundPolicy.?minReports.orValue({MAX_PARTIES}) < {_MIN_PARTIES} || "
        f"has({_PER_ROUND}) && (type({_PER_ROUND}) == int || {_ARE_ALL_LISTED}) && "
        f"{_is_below(_PER_ROUND, _MIN_PARTIES)})",
        "allows fewer sites than secure aggregation needs (minParties); raise minReports and clientsPerRound",
        INVALID,
    ),
    _refusal(
        ".training.localBaseline",
        f"{_IS_SECURE} && s.training.?localBaseline.orValue(false) && s.clientGroups.size() > 1",
        "with secure aggregation, a group of pods has no site to show its own figures; remove it, or that group",
    ),
)

_PROJECTS: Final = (
    _refusal(
        ".privacy.secureAggregation",
        f"has(f.external.project) && {_SITES} >= {MIN_PARTIES} && !{_IS_SECURE}",
        f"a project of {MIN_PARTIES} sites or more needs it; draft the job with `fedjob init --project`",
        REQUIRED,
    ),
    _refusal(
        ".roundPolicy",
        f"has(f.external.project) && ({_is_below(_PER_ROUND, _SITES)} || "
        f"s.roundPolicy.?minReports.orValue({_SITES}) < {_SITES})",
        "a project's job needs all its sites; remove clientsPerRound and minReports",
    ),
    _refusal(
        ".minClients",
        f"has(f.external.project) && s.?minClients.orValue({_SITES}) < {_SITES}",
        "a project's job needs all its sites; remove it",
    ),
)

FEDERATION_RULES: Final = (*_TRAINING_PODS, *_DATA, *_CODE, *_MASKS, *_PROJECTS)
"""The rules on the spec."""
