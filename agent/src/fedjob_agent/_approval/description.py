"""Write the consent screen: what a job computes, with whom, what leaves the site, and how that is protected.

``fedjob-client show`` and ``approve`` print it for the people who answer for a site's data. A mandate exists only if
the site's policy allows the job. No file is read, and the caller removes control characters from the lines.

``policy_of(config)`` gives the sentences that are particular to a kind of job, such as a study.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_agent._approval.computation import computation_lines
from fedjob_agent._dialog.screen import Section, literal, section
from fedjob_agent._member.sends import announced_facts
from fedjob_client._policy.mandate import Mandate, differences
from fedjob_client._policy.pod_settings import PodSettings
from fedjob_client._policy.policy import Allowance, SitePolicy
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._policy.script_commands import trainer_entry
from fedjob_protocol._policy.what_leaves import caveats, small_group_risks, what_leaves
from fedjob_protocol._policy.workload import policy_of
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._statistics.screening import hides_rows
from fedjob_protocol.config import Device

_RISK_OF_ALLOWANCE: Final = {
    Allowance.CHANGING_ROSTER: "A total may lack some sites. Two such totals can show this site's own statistics.",
    Allowance.UNEQUAL_WEIGHTS: "Sites may have different weights. A total can then show small values of this site.",
    Allowance.UNEQUAL_TRAINING: "Clients may train differently. Two totals can then differ only in this site's update.",
}
"""The warning for each exception to secure aggregation that a policy may list in ``allow``."""


def described(analysis: JobScope, policy: SitePolicy, mandate: Mandate | None) -> list[Section]:
    """Describe a job; with a mandate, also its effect at this site."""
    sections = section("What it computes", computation_lines(analysis, policy, mandate))
    sections += section("Where it runs", _place(analysis, mandate), needs_attention=analysis.image is not None)
    sections += section("With whom", _partners(analysis))
    if mandate is not None:
        sections += section("What leaves this site", _sent(analysis, policy, has_pod=mandate.pods is not None))
        sections += section("How that is protected", _protection(policy, mandate))
    return sections


def runs_foreign_code(analysis: JobScope) -> bool:
    """Return whether code that is not fedjob's would read the site's data."""
    config = analysis.config
    return bool(analysis.code or analysis.image or config.trainer or config.site_algorithm.name not in STRATEGIES)


def reach_of_code(pods: PodSettings) -> Iterator[str]:
    """Yield what code in a training pod can do."""
    yield "Code in that pod can read all data that are mounted there, also withheld columns and other data sets."
    if pods.waives_isolation:
        yield "If the pod has a network, it can send them anywhere, past secure aggregation and the audit log."
    yield "It can hide them in its updates, metrics or timing, even under secure aggregation."


def warnings_of(policy: SitePolicy, mandate: Mandate) -> Iterator[str]:
    """Yield the sentences of the description that say what a job's statistics can reveal."""
    config = mandate.config
    yield from _aggregation_risks(config.privacy or Privacy(), policy, mandate)
    yield from policy_of(config).risks(config)
    yield from small_group_risks(announced_facts(policy, mandate.analysis))


def summary_of(analysis: JobScope) -> str:
    """Return one line by which a person tells jobs apart."""
    config = analysis.config
    readable = policy_of(config).readable_parameters(config)
    settings = {**config.site_algorithm.parameters, **config.model.parameters, **config.data.parameters}
    others = [f"{name}: {literal(value)}" for name, value in settings.items() if value and name not in readable]
    data = [] if config.project else [f"data: {config.data.name}"]
    return "; ".join([*(readable.values() or [trainer_entry(config) or config.model.name]), *data, *others])


def exception_lines(researcher: str, reason: str, refused: tuple[str, str] | None) -> Iterator[str]:
    """Yield what a person accepts by granting an exception. ``refused`` has an earlier job's name and its refusal."""
    yield f"{researcher} gives this reason: {literal(reason)}"
    if refused:
        job, refusal = refused
        yield f"The rules have refused the same analysis as {literal(job)}. The researcher was told:"
        yield f"- {refusal}"
        yield "That names only the first group that has failed. An exception also covers any others."
    else:
        yield "No joint refusal of this analysis is on record here."
    yield "If all sites approve, this one analysis runs although it has small groups, or differs little from another."
    yield "Its totals and its report can then show the values of single patients, also of yours."


def changes(approved: JobScope, current: JobScope) -> Iterator[str]:
    """Yield a line for each setting that has changed since the approval."""
    for path, (old, new) in differences(_readable(approved), _readable(current)).items():
        yield f"{path.removeprefix('config.')}: {literal(old)} -> {literal(new)}"


def _readable(analysis: JobScope) -> JobScope:
    """Return an analysis whose algorithm has its parameters in a form that a person can read."""
    config = analysis.config
    if config.algorithm is None:
        return analysis
    parameters = config.algorithm.parameters | policy_of(config).readable_parameters(config)
    algorithm = config.algorithm.model_copy(update={"parameters": parameters})
    config = config.model_copy(update={"algorithm": algorithm})
    return analysis.model_copy(update={"config": config})


def _place(analysis: JobScope, mandate: Mandate | None) -> Iterator[str]:
    pods = mandate.pods if mandate else None
    nodes = analysis.config.nodes
    if pods:
        yield from _several_pods(pods, nodes) if nodes else _one_pod(pods)
    elif mandate and runs_foreign_code(analysis):
        yield "It runs on this computer, beside the site's key, and with its network."
    if nodes and not pods:
        place = ", all of which run on this computer" if mandate else ""
        yield f"Nodes: {nodes}{place}"
    times = f" on each of {nodes} nodes" if nodes else ""
    if analysis.image:
        yield f"Image, chosen by the job: {analysis.image}"
        yield "An image cannot be read like code. It decides all that runs in the pod, even for a built-in model."
        yield "Approve it only if you trust whoever has built it, and have compared its digest with them."
    elif pods:
        yield f"Image, the site's own: {pods.image}"
    if analysis.gpus:
        limit = ", or fewer if this computer has fewer" if mandate and not pods else ""
        use = ", which it holds while it computes on the CPU" if pods and analysis.config.device is Device.CPU else ""
        total = f", so {nodes * analysis.gpus} in all" if nodes else ""
        yield f"GPUs: {analysis.gpus}{times}{total}{limit}{use}"
    if analysis.resources and analysis.resources.requests():
        effect = ", which this computer does not reserve" if mandate and not pods else ""
        yield f"Resources: {analysis.resources}{times}{effect}"


def _one_pod(pods: PodSettings) -> Iterator[str]:
    yield "It trains in a pod of its own, without the site's key."
    if pods.waives_isolation:
        yield "That pod may reach any network, since this site has waived the test of its isolation."
        return
    yield "That pod starts only if a test finds no way to other pods, no name server and no second interface."
    yield "It can still reach the ports of its own node, as Kubernetes allows. A proxy there could pass data on."


def _several_pods(pods: PodSettings, nodes: int) -> Iterator[str]:
    yield f"It trains in {nodes} pods of its own, without the site's key."
    yield "They reach each other on all ports, without TLS. Weights, gradients and even rows can cross your network."
    if pods.waives_isolation:
        yield "They may reach any network, since this site has waived the test of their isolation."
        return
    yield "They start only if a test finds no way to further pods, no name server and no second interface."
    yield "Each can still reach the ports of its own node, as Kubernetes allows. A proxy there could pass data on."


def _partners(analysis: JobScope) -> Iterator[str]:
    yield f"Sites: {', '.join(analysis.sites)}"
    if analysis.min_sites < len(analysis.sites):
        yield f"The job may run with only {analysis.min_sites} of them."
    if analysis.is_sampled:
        yield "A round may do without some of them."
    if analysis.other_clients:
        yield f"Further clients, which the coordinator runs itself: {analysis.other_clients}"
    yield "The coordinator and all these sites get the final model and the report."


def _sent(analysis: JobScope, policy: SitePolicy, *, has_pod: bool = False) -> Iterator[str]:
    if runs_foreign_code(analysis):
        yield "Code that is not fedjob's decides that. If it is honest, it sends only this:"
    else:
        yield "The rows stay here. These statistics are computed from them, and go to the coordinator:"
    facts = announced_facts(policy, analysis, has_pod=has_pod)
    for line in what_leaves(facts):
        yield f"- {line}"
    yield from caveats(facts)


def _protection(policy: SitePolicy, mandate: Mandate) -> Iterator[str]:
    config = mandate.config
    privacy = config.privacy or Privacy()
    yield from _masks(privacy)
    yield from _aggregation_risks(privacy, policy, mandate)
    yield from policy_of(config).risks(config)
    yield from _noise(privacy, evaluates=mandate.analysis.evaluates)
    if not runs_foreign_code(mandate.analysis):
        rules = "The project's rules apply" if mandate.project else "The site's policy applies whatever you approve"
        yield f"{rules}, and each message has a line in the audit log."
    elif mandate.pods:
        yield "The site logs the pod's answers and adds any masks. It can verify neither the answers nor any noise."
        yield from reach_of_code(mandate.pods)
    else:
        yield "Code that is not fedjob's can get around these protections, the site's policy and the audit log."


def _masks(privacy: Privacy) -> Iterator[str]:
    if privacy.secure_aggregation is None:
        yield "No secure aggregation: the coordinator sees this site's own statistics, and the report may show them."
        return
    yield "Secure aggregation: the statistics are masked, and the coordinator can read only the totals of all sites."
    yield f"A total has at least {privacy.secure_aggregation.min_parties} parties."


def _aggregation_risks(privacy: Privacy, policy: SitePolicy, mandate: Mandate) -> Iterator[str]:
    if privacy.secure_aggregation is None:
        if not privacy.of_unit(PrivacyUnit.RECORD):
            yield "A dishonest coordinator can choose questions whose answers reveal single patients."
        return
    if mandate.project:  # its own screen has the risks
        return
    if not hides_rows(None, mandate.config.site_algorithm.name, privacy):
        yield "This site's number of rows in use is not masked."
    yield "Totals of two similar jobs can still reveal a patient."
    # The most specific rule applies: one with keys in the policy, one with this job's keys, or the general demand.
    rule = policy.require.secure_aggregation or mandate.rule or policy.require.federation_rule
    if rule is not None:
        yield from (_RISK_OF_ALLOWANCE[allowance] for allowance in rule.allow)


def _noise(privacy: Privacy, *, evaluates: bool) -> Iterator[str]:
    noise = privacy.differential
    if noise is None:
        yield "No noise is added, so the results are exact."
        return
    budget = f"epsilon at most {noise.max_epsilon:g}, delta {noise.delta:g}; smaller is safer"
    if noise.unit is PrivacyUnit.CLIENT:
        yield f"The coordinator says that it adds noise to hide each site ({budget}). No site can verify that."
    else:
        yield f"Differential privacy: this site adds noise that hides each row ({budget})."
        if evaluates:
            yield "The metrics have no noise."
    yield f"Each part is clipped to {noise.clip_norm:g}, and the noise is {noise.noise_multiplier:g} times that."
