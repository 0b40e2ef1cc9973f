"""Decide by a site's policy whether it accepts a job. Every job from another organisation passes `permitted`.

The client calls it when a server assigns a job, the site's agent before it asks a person for an approval, and
``fedjob-client check`` for a manifest. No row is read here. Most rules are in `fedjob_protocol._policy.rules`, so that
the coordinator can foresee a refusal. They read the site's terms, and yield *objections*, of which `refuse` raises the
first. The job that comes back has the site's files and settings filled in.
"""

from fedjob_client._policy.job_data import check_named_columns, site_data
from fedjob_client._policy.job_policy import need_of_agent
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.records import with_record_demand
from fedjob_client._policy.refusal import refuse
from fedjob_client._policy.terms import site_terms, training_limits
from fedjob_client.errors import RefusedError
from fedjob_protocol._policy import workload
from fedjob_protocol._policy.method_rules import epoch_objections, step_objections
from fedjob_protocol._policy.rules import Stage, objections
from fedjob_protocol._policy.sum_rules import leak_objections, training_leak
from fedjob_protocol.config import ClientConfig, ModelConfig, Role


def permitted(site: SitePolicy, wanted: ClientConfig) -> ClientConfig:
    """Check a job against the policy, and replace the name of its data set by the file.

    Raises:
        RefusedError: The job is not allowed. The message names the rule, and contains only what the job sent.
        SettingsError: The job's settings are invalid.
    """
    if wanted.role is not Role.TRAINER or wanted.trainer_path is not None or wanted.model_file is not None:
        raise RefusedError("trainers: a site only trains, and accepts neither trainerPath nor modelFile")
    if wanted.stateless:  # the server must not decide whether a site stores its state
        raise RefusedError("trainers: a site shares its rounds with no worker, and does not accept stateless")
    if problem := need_of_agent(site):  # the policy relies on a federation's agent, and there is none
        raise RefusedError(problem)

    terms = site_terms(site)
    refuse(objections(wanted, terms, Stage.METHOD))  # on privacy, algorithm, trainer and model
    if rule := site.require.secure_aggregation or site.require.federation_rule:
        refuse(leak_objections(training_leak(wanted), rule.allow))
    check_named_columns(site, wanted)
    refuse(objections(wanted, terms, Stage.DATA))

    workload_policy = workload.policy_of(wanted)
    allowed = wanted.model_copy(
        update={
            "model": workload_policy.site_model(wanted, terms),
            "data": site_data(site, wanted),
            "max_model_bytes": min(workload_policy.max_model_bytes(wanted), site.limits.max_model_bytes),
        }
    )
    return with_record_demand(site, wanted, allowed)  # adds the site's budget of differential privacy, if any


def permitted_model(site: SitePolicy, job: ClientConfig) -> ModelConfig:
    """Return a finished job's model with the site's settings, if the policy still allows it; raise `ClientError`."""
    terms = site_terms(site)
    for workload_policy in workload.policies_of(job):
        refuse(workload_policy.model_objections(job, terms))
    return workload.policy_of(job).site_model(job, terms)


def check_epochs(site: SitePolicy, epochs: int, job: ClientConfig | None = None) -> None:
    """Raise `RefusedError` if a round has more epochs than the policy allows, counting the job's local baseline."""
    refuse(epoch_objections(epochs, training_limits(site), job))


def check_steps(site: SitePolicy, steps: int | None, job: ClientConfig | None = None) -> None:
    """Raise `RefusedError` if a round has ``training.localSteps``, and the policy allows none or fewer."""
    refuse(step_objections(steps, training_limits(site), job))
