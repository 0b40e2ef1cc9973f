"""Cross-field rules in CEL, mirroring `fedjob_operator._validation.contradictions`.

The tests run one corpus and randomly generated jobs against both sets of rules. Rules that apply only in a cluster
exist only here: those on the job's name and on local files, which only `fedjob run` can read.

The API server evaluates them at each status write, too. So a rule tests the usual case before it loops over the groups.
"""

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from fedjob_operator._api.kept_models import MAX_KEPT_MODELS
from fedjob_operator._api.objective import USUAL_NAMES
from fedjob_operator._api.stateless import GROUP_BINDINGS, JOB_BINDINGS, Binding
from fedjob_operator._api.types import DNS_1035, MAX_CLIENTS, PERCENT_PATTERN
from fedjob_operator._validation.code import DIGEST_RULE, NEEDS_CONTENT, NO_FALLBACK, ONLY_LOCAL, ONLY_ONE_SOURCE
from fedjob_operator._validation.contradictions import NO_PERSONAL_EVALUATOR, NO_PERSONAL_SERVERS, TOO_MANY_KEPT
from fedjob_operator._validation.federation import NEEDS_DIGEST, ONLY_AT_SITES
from fedjob_operator._validation.initial_evaluation import FIELD_MESSAGE, NO_MODES, NO_PERSONAL_LAYERS, ROUNDS_MESSAGE
from fedjob_operator._validation.privacy import NEEDS_WEIGHTING
from fedjob_operator._validation.scripts import (
    NO_EVALUATOR_FOR_NODES,
    NO_HOSTS,
    NO_SERVERS,
    NO_WEIGHT_RATIO,
    ONLY_FOR_SCRIPTS,
)
from fedjob_operator._validation.training import STEPS_OR_EPOCHS
from fedjob_protocol._federation.job_scope import MAX_PINNED_IMAGE, PINNED_IMAGE_PATTERN
from fedjob_protocol._registry.algorithm_traits import IN_SCHEMA
from fedjob_protocol._registry.builtin import MODEL_TRAITS, STRATEGIES, TRAITS
from fedjob_protocol._storage.object_urls import SCHEMES
from fedjob_protocol._user_code.sources import (
    COMMIT_PATTERN,
    COMMIT_RULE,
    LOCAL_URL_PATTERN,
    OUTSIDE_PATTERN,
    PATH_RULE,
    REMOTE_URL_PATTERN,
    URL_RULE,
)
from fedjob_protocol.declaration import MAX_COMPARED, ComparingParameters
from generator.cel import FORBIDDEN, REQUIRED, Validation, exactly_one, let
from generator.cel_federation import FEDERATION_RULES

_COUNTED: Final = (
    "self.clientGroups.all(g, has(g.external) ? "
    "(!has(g.external.federation) || g.external.members.size() > 0) : has(g.replicas))"
)
"""True if every group has a client count. Otherwise, sums would report spurious errors."""
_OUTSIDE: Final = "[g.external.minClients, g.external.members.size()].max()"
_CLIENTS: Final = f"self.clientGroups.map(g, has(g.external) ? {_OUTSIDE} : (has(g.replicas) ? g.replicas : 0)).sum()"
"""Clients of all groups together."""
_CAPACITY: Final = (
    f"self.clientGroups.map(g, has(g.external) ? {_OUTSIDE} : has(g.maxReplicas) && "
    "(!has(g.replicas) || g.maxReplicas > g.replicas) ? g.maxReplicas : has(g.replicas) ? g.replicas : 0).sum()"
)
"""Client indices of all groups together."""
_WANTED: Final = "self.roundPolicy.clientsPerRound"
_EXTRA: Final = "self.roundPolicy.overSelect"


def _is_count(value: str) -> str:
    """Return an expression that is true for a count or percentage. Other values get a separate error."""
    return f"(type({value}) == int || {value}.matches('{PERCENT_PATTERN}'))"


def _count_of(value: str, whole: str) -> str:
    """Return an expression that resolves a count or percentage of a total, rounded up to at least 1."""
    percent = f"int({value}.substring(0, {value}.size() - 1))"
    share = f"({percent} * {whole} + 99) / 100"
    return f"(type({value}) == int ? int({value}) : ({percent} * {whole} == 0 ? 1 : {share}))"


def _has_script(group: str) -> str:
    """Return an expression that is true if a group's trainer is a script. The name of a class has a colon."""
    return f"(has({group}.trainer) && !{group}.trainer.contains(':'))"


def _on_round(body: str, clients: str = _CLIENTS) -> str:
    """Return a rule on ``n`` clients of which ``w`` close a round. It passes if either number is invalid."""
    guard = f"!({_COUNTED}) || (has({_WANTED}) && !{_is_count(_WANTED)})"
    wanted = f"has({_WANTED}) ? {_count_of(_WANTED, 'n')} : n"
    return f"{guard} || {let('n', clients, let('w', wanted, body))}"


_FITS: Final = f"w > n || w + {_count_of(_EXTRA, 'w')} <= n"
_HAS_PROJECT: Final = "self.clientGroups.exists(g, has(g.external) && has(g.external.project))"
_CAN_SPARE: Final = _on_round(
    "self.roundPolicy.?minReports.orValue(w) < n && (has(self.minClients) ? self.minClients < n : "
    "w < n || !self.clientGroups.exists(g, has(g.external) && has(g.external.federation)))",
    _CAPACITY,
)
"""True if a round could do without one client."""
_SKEWED: Final = "self.scheme in ['Dirichlet', 'QuantitySkew']"

_PARTITION: Final = (
    Validation(
        rule=f"!({_SKEWED}) || has(self.alpha)",
        message="is required for the schemes Dirichlet and QuantitySkew",
        field=".alpha",
        reason=REQUIRED,
    ),
    Validation(
        rule=f"!has(self.alpha) || {_SKEWED}",
        message="is only for Dirichlet and QuantitySkew",
        field=".alpha",
        reason=FORBIDDEN,
    ),
    Validation(
        rule="!has(self.shardsPerClient) || self.scheme == 'Shards'",
        message="is only for Shards",
        field=".shardsPerClient",
        reason=FORBIDDEN,
    ),
)

_RESULTS: Final = (
    Validation(rule=exactly_one(("url", "claimName")), message="needs exactly one of url and claimName"),
    Validation(
        rule=f"!has(self.url) || self.url.matches('^({'|'.join(SCHEMES)})://')",
        message="must start with s3://, gs:// or az://",
        field=".url",
    ),
    Validation(
        rule="!has(self.secretName) || has(self.url)", message="is only for url", field=".secretName", reason=FORBIDDEN
    ),
    Validation(
        rule="!has(self.path) || has(self.claimName)",
        message="is only for claimName; a url includes its folder",
        field=".path",
        reason=FORBIDDEN,
    ),
    Validation(
        rule="!has(self.path) || !self.path.matches('(^|/)[.][.](/|$)')",
        message="must not have a part ..",
        field=".path",
    ),
)

_CODE: Final = (
    Validation(rule="has(self.git) || has(self.requirements) || has(self.configMap)", message=NEEDS_CONTENT),
    Validation(rule="!has(self.git) || !has(self.configMap)", message=ONLY_ONE_SOURCE, field=".git", reason=FORBIDDEN),
    Validation(rule="has(self.configMap) == has(self.digest)", message=DIGEST_RULE, field=".digest"),
    Validation(
        rule="!self.fallback || !(has(self.git) || has(self.requirements))",
        message=NO_FALLBACK,
        field=".fallback",
        reason=FORBIDDEN,
    ),
    Validation(
        rule=f"!has(self.requirements) || !self.requirements.matches(r'{OUTSIDE_PATTERN}')",
        message=PATH_RULE,
        field=".requirements",
    ),
)

_GIT: Final = (
    Validation(
        rule=f"self.url.matches(r'^({REMOTE_URL_PATTERN}|{LOCAL_URL_PATTERN})$')", message=URL_RULE, field=".url"
    ),
    Validation(rule="!self.url.startsWith('file://')", message=ONLY_LOCAL, field=".url", reason=FORBIDDEN),
    Validation(rule=f"self.commit.matches('^({COMMIT_PATTERN})$')", message=COMMIT_RULE, field=".commit"),
    Validation(rule=f"!has(self.path) || !self.path.matches(r'{OUTSIDE_PATTERN}')", message=PATH_RULE, field=".path"),
)

_INIT_FROM: Final = (
    Validation(
        rule=exactly_one(("federatedJob", "claim", "file")),
        message="needs exactly one of federatedJob, claim and file",
    ),
    Validation(
        rule=f"!has(self.file) || self.file.matches('^({'|'.join(SCHEMES)})://')",
        message="is only for `fedjob run`; on a cluster use federatedJob or claim, or the URL of an object",
        field=".file",
        reason=FORBIDDEN,
    ),
)

_JOB_CHECKPOINT: Final = (
    Validation(
        rule="self.checkpoint != 'Round' || has(self.round)",
        message="is required for checkpoint Round",
        field=".round",
        reason=REQUIRED,
    ),
    Validation(
        rule="!has(self.round) || self.checkpoint == 'Round'",
        message="is only for checkpoint Round",
        field=".round",
        reason=FORBIDDEN,
    ),
)

_EXTERNAL_WITHOUT: Final = {
    "replicas": "!has(self.replicas)",
    "maxReplicas": "!has(self.maxReplicas)",
    "clientsPerPod": "!has(self.clientsPerPod)",
    "volumeClaimTemplates": "self.volumeClaimTemplates.size() == 0",
    "template": "!has(self.template)",
}
"""Pod settings, each with the expression that is true if it is unset."""
_SITE_POD_WITHOUT: Final = {"image": "!has(self.image)", "gpus": "self.gpus == 0", "resources": "!has(self.resources)"}
"""The same for the pod settings that the sites of a federation can approve."""
_HAS_SITE_PODS: Final = "has(self.external.federation) && !has(self.external.project)"

_CLIENT_GROUP: Final = (
    Validation(
        rule="has(self.external) || has(self.replicas)",
        message="a group needs replicas, unless it is external",
        field=".replicas",
        reason=REQUIRED,
    ),
    *(
        Validation(
            rule=f"!has(self.external) || {absent}",
            message="is not allowed for external groups",
            field=f".{name}",
            reason=FORBIDDEN,
        )
        for name, absent in _EXTERNAL_WITHOUT.items()
    ),
    *(
        Validation(
            rule=f"!has(self.external) || {absent} || {_HAS_SITE_PODS}",
            message=ONLY_AT_SITES,
            field=f".{name}",
            reason=FORBIDDEN,
        )
        for name, absent in _SITE_POD_WITHOUT.items()
    ),
    Validation(
        rule=f"!has(self.external) || !has(self.image) || !({_HAS_SITE_PODS}) || "
        f"self.image.size() <= {MAX_PINNED_IMAGE} && self.image.matches('{PINNED_IMAGE_PATTERN}')",
        message=NEEDS_DIGEST,
        field=".image",
    ),
    Validation(
        rule="has(self.external) || !has(self.replicas) || !has(self.maxReplicas) || self.replicas <= self.maxReplicas",
        message="is less than replicas",
        field=".maxReplicas",
    ),
    *(
        Validation(
            rule=f"!has(self.{name}) || {_has_script('self')}",
            message=ONLY_FOR_SCRIPTS,
            field=f".{name}",
            reason=FORBIDDEN,
        )
        for name in ("args", "torchrunProcesses")
    ),
    Validation(
        rule=f"!has(self.nodes) || self.nodes == 1 || {_has_script('self')}",
        message=ONLY_FOR_SCRIPTS,
        field=".nodes",
        reason=FORBIDDEN,
    ),
    Validation(
        rule=f"!has(self.clientsPerPod) || self.clientsPerPod == 1 || !{_has_script('self')}",
        message=NO_HOSTS,
        field=".clientsPerPod",
    ),
    Validation(
        rule="!has(self.training) || !has(self.training.localSteps) || !has(self.training.epochs)",
        message=STEPS_OR_EPOCHS,
        field=".training.localSteps",
    ),
)

_EXTERNAL: Final = (
    Validation(
        rule="!has(self.federation) || !has(self.tokenSecretRef)",
        message="is not for a federation, whose sites need no tokens; remove it",
        field=".tokenSecretRef",
        reason=FORBIDDEN,
    ),
    Validation(
        rule="!has(self.federation) || self.minClients == 1",
        message="is not for a federation; to go on without some sites, set spec.minClients and "
        "spec.roundPolicy.minReports",
        field=".minClients",
        reason=FORBIDDEN,
    ),
    Validation(
        rule="!has(self.project) || has(self.federation)",
        message="needs the federation that has this project; set external.federation",
        field=".project",
    ),
    # On the whole object, where it could spare pending jobs, this rule would exceed the API server's cost limit.
    Validation(
        rule="has(self.federation) || has(oldSelf.federation) || oldSelf.members.size() == 0 || "
        "(self.members.join(',') + ',').startsWith(oldSelf.members.join(',') + ',')",
        message="names can only be added at the end: the position is the client's index",
        field=".members",
    ),
)

_STORAGE: Final = (
    Validation(rule="self.size.matches('^[0-9.]*[1-9]')", message="is not a valid size", field=".size"),
    Validation(
        rule="!has(self.readOnly) || !self.readOnly || has(self.continueFrom)",
        message="needs continueFrom",
        field=".readOnly",
    ),
    Validation(
        rule="!has(self.continueFrom) || !has(self.claimName)",
        message="cannot be combined with claimName; remove that",
        field=".continueFrom",
        reason=FORBIDDEN,
    ),
    Validation(
        rule="!has(self.claimName) || !has(self.storageClassName)",
        message="is only for new volumes, but claimName selects an existing one",
        field=".storageClassName",
        reason=FORBIDDEN,
    ),
)

_AGGREGATOR: Final = (
    Validation(
        rule="!has(self.storage.claimName) || self.replicas == 1",
        message="is one volume, but each aggregator needs its own; remove it",
        field=".storage.claimName",
        reason=FORBIDDEN,
    ),
)

_EVALUATION: Final = (
    Validation(
        rule="!has(self.data) || !has(self.data.partition)",
        message="the evaluator's data cannot be partitioned",
        field=".data.partition",
        reason=FORBIDDEN,
    ),
    Validation(
        rule="self.modes.all(mode, self.modes.exists_one(other, other == mode))",
        message="has a mode more than once",
        field=".modes",
    ),
)


_SCHEMAS: Final = {name: kind.model_json_schema() for name, kind in sorted(IN_SCHEMA.items())}


def _parameter_rules(name: str) -> Iterator[Validation]:
    """Restrict each parameter to the built-in strategies that accept it. The schema checks its range."""
    others = [strategy for strategy, schema in _SCHEMAS.items() if name not in schema["properties"]]
    needing = [strategy for strategy, schema in _SCHEMAS.items() if name in schema.get("required", ())]
    yield Validation(
        rule=f"!has(self.parameters.{name}) || !(self.name in {others})",
        message="is not a parameter of this strategy",
        field=f".parameters.{name}",
        reason=FORBIDDEN,
    )
    if needing:
        yield Validation(
            rule=f"has(self.parameters.{name}) || !(self.name in {needing})",
            message="is required for this strategy",
            field=f".parameters.{name}",
            reason=REQUIRED,
        )


_STRATEGY: Final = tuple(
    rule
    for name in sorted({name for schema in _SCHEMAS.values() for name in schema["properties"]})
    for rule in _parameter_rules(name)
)
_COMPARING: Final = sorted(name for name, kind in STRATEGIES.items() if issubclass(kind, ComparingParameters))
_COMPARES: Final = f"self.strategy.name in {_COMPARING}"
_TELLS_APART: Final = f"!({_COMPARES}) || !has(self.strategy.parameters.byzantine) || "
_LEAST: Final = "2 * self.strategy.parameters.byzantine + 3"

_HIDES_CLIENTS: Final = "has(self.secureAggregation) || has(self.differential)"
_PRIVACY: Final = (
    Validation(
        rule=f"!has(self.columns) || {_HIDES_CLIENTS}",
        message="are only for secureAggregation or differential",
        field=".columns",
        reason=FORBIDDEN,
    ),
)

_STORED: Final = "oldSelf.hasValue()"
"""Exempts all stored jobs from a rule about immutable fields."""
_NEEDS_NO_EVALUATOR: Final = (
    "self.evaluation.modes.size() < 2 && !(has(self.evaluation.data) && 'Evaluator' in self.evaluation.modes)"
)
"""The opposite of `asks_for_evaluator`."""
_NO_MEAN: Final = [name for name, traits in TRAITS.items() if traits.reads_each_site or not traits.trains]
_HAS_NO_WEIGHTS: Final = (
    f"self.strategy.name in {_NO_MEAN} || "
    f"!(self.strategy.name in {[*TRAITS]}) && !self.strategy.?traits.?trains.orValue(true) || "
    f"self.model.name in {[name for name, traits in MODEL_TRAITS.items() if traits.algorithm in _NO_MEAN]} && "
    "self.clientGroups.exists(g, !has(g.trainer))"
)
_SPEC: Final = (
    Validation(
        rule="!has(self.privacy) || !has(self.privacy.secureAggregation) || has(self.strategy.weighting) || "
        f"self.privacy.?differential.?unit.orValue('') == 'Client' || {_HAS_NO_WEIGHTS}",
        message=NEEDS_WEIGHTING.removeprefix("missing; "),
        field=".strategy.weighting",
        reason=REQUIRED,
        exempt=_STORED,
    ),
    Validation(
        rule=f"self.serve.replicas == 0 || self.clientGroups.size() == 0 || !{_has_script('self.clientGroups[0]')}",
        message=NO_SERVERS,
        field=".serve.replicas",
    ),
    Validation(
        rule="!has(self.strategy.maxWeightRatio) || self.strategy.?weighting.orValue("
        "self.?privacy.?differential.?unit.orValue('') == 'Client' ? 'Uniform' : 'Examples') != 'Examples' || "
        f"self.clientPods != 'PerRound' && !self.clientGroups.exists(g, {_has_script('g')})",
        message=NO_WEIGHT_RATIO,
        field=".strategy.maxWeightRatio",
        reason=FORBIDDEN,
        exempt=_STORED,
    ),
    Validation(
        rule=f"self.clientGroups.size() == 0 || self.clientGroups[0].?nodes.orValue(1) == 1 || {_NEEDS_NO_EVALUATOR}",
        message=NO_EVALUATOR_FOR_NODES,
        field=".evaluation.modes",
    ),
    Validation(
        rule=f"self.model.exclude.size() == 0 || {_NEEDS_NO_EVALUATOR}",
        message=NO_PERSONAL_EVALUATOR,
        field=".evaluation.modes",
        exempt=_STORED,
    ),
    Validation(
        rule="self.model.exclude.size() == 0 || self.serve.replicas == 0",
        message=NO_PERSONAL_SERVERS,
        field=".serve.replicas",
        exempt=f"{_STORED} && oldSelf.value().serve.replicas > 0",
    ),
    *(
        Validation(rule=f"{is_unused} || {is_possible}", message=message.format(cause), field=field)
        for field, is_unused, message in (
            (".rounds", "self.rounds > 0", ROUNDS_MESSAGE),
            (".evaluation.initialModel", "!self.evaluation.?initialModel.orValue(false)", FIELD_MESSAGE),
        )
        for is_possible, cause in (
            ("self.evaluation.modes.size() > 0", NO_MODES),
            ("self.model.exclude.size() == 0", NO_PERSONAL_LAYERS),
        )
    ),
    Validation(
        rule="!has(self.aggregator.storage.keepEveryRounds) || "
        f"self.rounds / self.aggregator.storage.keepEveryRounds <= {MAX_KEPT_MODELS}",
        message=TOO_MANY_KEPT,
        field=".aggregator.storage.keepEveryRounds",
    ),
    *(
        Validation(
            rule=f"!has(self.objective) || self.objective.mode == '{mode}' || "
            f"!self.objective.metric.matches('{pattern}')",
            message=f"selects the worst model by this metric; set spec.objective.mode to {mode}",
            field=".objective.mode",
            exempt=f"{_STORED} && has(oldSelf.value().objective) && has(self.objective) && "
            "oldSelf.value().objective == self.objective",
        )
        for mode, pattern in USUAL_NAMES.items()
    ),
    Validation(
        rule="self.clientGroups.size() == 1 || "
        "!self.clientGroups.exists(g, has(g.external) && has(g.external.project))",
        message="a project covers only the rows of its sites; remove the other groups",
        field=".clientGroups",
    ),
    Validation(
        rule="!self.clientGroups.exists(g, has(g.external) && has(g.external.federation)) || "
        "self.clientGroups.exists_one(g, has(g.external))",
        message="the group of a federation must be the only external one",
        field=".clientGroups",
    ),
    Validation(
        rule="!has(self.privacy) || !has(self.privacy.secureAggregation) || self.clientPods != 'PerRound'",
        message="must be PerJob with secure aggregation",
        field=".clientPods",
    ),
    Validation(
        rule="!has(self.privacy) || !has(self.privacy.differential) || self.privacy.differential.unit != 'Client' || "
        "self.strategy.?weighting.orValue('Uniform') == 'Uniform'",
        message="must be Uniform with differential privacy for clients",
        field=".strategy.weighting",
    ),
    Validation(
        rule=_TELLS_APART + _on_round(f"w >= {_LEAST}"),
        message="is too high: clientsPerRound must be at least 2 * byzantine + 3",
        field=".strategy.parameters.byzantine",
    ),
    Validation(
        rule=f"{_TELLS_APART}!({_COUNTED}) || "
        f"!has(self.roundPolicy.minReports) || self.roundPolicy.minReports >= {_LEAST}",
        message="is too high: minReports must be at least 2 * byzantine + 3",
        field=".strategy.parameters.byzantine",
    ),
    Validation(
        rule=f"!({_COMPARES}) || {_on_round(f'w <= {MAX_COMPARED}')}",
        message=f"is more than the limit of Krum and MultiKrum ({MAX_COMPARED})",
        field=".roundPolicy.clientsPerRound",
    ),
    Validation(
        rule="has(self.data) || self.clientGroups.all(g, has(g.trainer) || (has(g.data) && has(g.data.name)))",
        message="without spec.data, each group needs data.name or its own trainer",
        field=".clientGroups",
        reason=REQUIRED,
    ),
    Validation(
        rule=f"!has({_WANTED}) || {_on_round('w <= n')}",
        message="is more than the number of clients",
        field=".roundPolicy.clientsPerRound",
    ),
    Validation(
        rule=f"{_EXTRA} == 0 || !{_is_count(_EXTRA)} || {_on_round(_FITS)}",
        message="clientsPerRound and overSelect together are more than the number of clients",
        field=".roundPolicy.overSelect",
    ),
    Validation(
        rule=f"!has(self.roundPolicy.minReports) || {_on_round('self.roundPolicy.minReports <= w')}",
        message="is more than clientsPerRound",
        field=".roundPolicy.minReports",
    ),
    Validation(
        rule=f"self.roundPolicy.?onSilence.orValue('') != 'LeaveOut' || (!{_HAS_PROJECT} && ({_CAN_SPARE}))",
        message=(
            "is LeaveOut, but the job needs all its clients; set roundPolicy.minReports and minClients to fewer, "
            "which a project does not allow"
        ),
        field=".roundPolicy.onSilence",
    ),
    Validation(
        rule=f"!has(self.minClients) || !({_COUNTED}) || self.minClients <= {_CLIENTS}",
        message="is more than the number of clients",
        field=".minClients",
    ),
    Validation(
        rule="self.clientGroups.exists(g, has(g.external) || !has(g.replicas) || g.replicas > 0)",
        message="have no clients: all groups have 0 replicas",
        field=".clientGroups",
    ),
    Validation(
        rule=f"{_CAPACITY} <= {MAX_CLIENTS} || !({_COUNTED})",
        message=f"have too many clients in total; the limit is {MAX_CLIENTS}",
        field=".clientGroups",
    ),
    Validation(
        rule="!has(self.objective) || self.evaluation.modes.size() > 0",
        message="needs evaluation, but spec.evaluation.modes is empty",
        field=".objective",
    ),
    Validation(
        rule="has(self.objective) || !has(self.stop) || !has(self.stop.target)",
        message="needs spec.objective, which selects the metric",
        field=".stop.target",
    ),
    Validation(
        rule="has(self.objective) || !has(self.stop) || !has(self.stop.patienceRounds)",
        message="needs spec.objective, which selects the metric",
        field=".stop.patienceRounds",
    ),
)

_IS_BOUND: Final = {
    "external": "has(self.external)",
    "trainer": _has_script("self"),
    "volumeClaimTemplates": "self.volumeClaimTemplates.size() > 0",
    "model.exclude": "self.model.exclude.size() > 0",
    "training.localBaseline": "has(self.training.localBaseline) && self.training.localBaseline",
    "clientPods": "self.clientPods == 'PerRound'",
    "privacy.secureAggregation": "has(self.privacy) && has(self.privacy.secureAggregation)",
    "privacy.differential.unit": "has(self.privacy) && has(self.privacy.differential) && "
    "self.privacy.differential.unit == 'Record'",
}
"""For each field that may tie clients to their pods, the expression that is true if it does."""


def _stateless_rules(bindings: Iterable[Binding[Any]], is_declared: str) -> Iterator[Validation]:
    for binding in bindings:
        rule = f"!({_IS_BOUND[binding.field]}) || !({is_declared})"
        yield Validation(rule=rule, message=binding.refusal, field=f".{binding.field}", reason=FORBIDDEN)


_STATELESS_GROUP: Final = tuple(_stateless_rules(GROUP_BINDINGS, "has(self.stateless) && self.stateless"))
_STATELESS_JOB: Final = tuple(
    _stateless_rules(JOB_BINDINGS, "self.clientGroups.exists(g, has(g.stateless) && g.stateless)")
)

RULES: Final[Mapping[str, tuple[Validation, ...]]] = MappingProxyType(
    {
        "Aggregator": _AGGREGATOR,
        "ClientGroup": (*_CLIENT_GROUP, *_STATELESS_GROUP),
        "CodeSpec": _CODE,
        "Evaluation": _EVALUATION,
        "External": _EXTERNAL,
        "FederatedJobSpec": (*_SPEC, *_STATELESS_JOB, *FEDERATION_RULES),
        "GitCode": _GIT,
        "InitFrom": _INIT_FROM,
        "JobCheckpoint": _JOB_CHECKPOINT,
        "Partition": _PARTITION,
        "Privacy": _PRIVACY,
        "Results": _RESULTS,
        "Storage": _STORAGE,
        "Strategy": _STRATEGY,
    }
)
"""The rules on each model, wherever it is in the resource."""

NAME: Final = Validation(
    rule=f"self.metadata.name.size() <= 40 && self.metadata.name.matches('{DNS_1035}')",
    message="must be at most 40 lower-case letters, digits and dashes, beginning with a letter and not ending with a "
    "dash",
    field=".metadata.name",
)
"""Constraint on the job's name: pod names derive from it and are limited to 63 characters."""
