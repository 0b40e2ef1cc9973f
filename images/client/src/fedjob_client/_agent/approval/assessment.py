"""Find where a site stands on a job, from its policy, keys and approvals. No row is read, and nothing is stored."""

from dataclasses import dataclass, replace

from fedjob_client._agent.approval.protection import protection
from fedjob_client._agent.approval.records import JobRecord, JobStore, Scope
from fedjob_client._agent.trust import KeyTrust
from fedjob_client.errors import ClientError, RefusedError
from fedjob_client.site import Site, check_epochs, check_steps, permitted
from fedjob_client.site._job_columns import visible_columns
from fedjob_client.site._job_policy import check_takes_code, under_mandate
from fedjob_client.site._mandate import Mandate
from fedjob_protocol._federation.analysis import Analysis
from fedjob_protocol._federation.catalogue import ApprovalMode
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol.privacy.secure_api import digest_of


@dataclass(frozen=True, slots=True)
class Assessment:
    """A verdict, and its reason as the hub may read it."""

    verdict: Verdict
    message: str = ""
    terms: Mandate | None = None
    """Set if the policy allows the job. Only with the verdict ``Approved`` may a member get them."""


def subject_of(analysis: Analysis) -> str:
    """Return the digest of what makes a job the same, so that a hub cannot reuse its old keys for another study."""
    config = analysis.config.model_copy(update={"epochs": None, "local_steps": None, "training": None})
    return digest_of("subject", config, analysis.sites, analysis.code)


def assess(store: JobStore, record: JobRecord, policy: Site, trust: KeyTrust) -> Assessment:
    """Return the site's present answer."""
    if record.rejection is not None:
        return Assessment(Verdict.REJECTED, record.rejection)
    approval = record.approval
    if not record.is_open:  # later policies and keys do not take its results from a site
        return Assessment(Verdict.APPROVED if approval else Verdict.AWAITING_APPROVAL)
    by_person = approval is not None and approval.by_person
    found = if_approved(store, record, policy, trust, approval if by_person or record.start else None)
    if found.terms is None or by_person:
        return found
    if found.terms.analysis.code is None and policy.approval is ApprovalMode.POLICY:
        return found
    why = "a person has to approve its code" if found.terms.analysis.code else ""
    why = "the analysis has changed since its approval" if record.approvals and not approval else why
    return replace(found, verdict=Verdict.AWAITING_APPROVAL, message=why)


def if_approved(
    store: JobStore, record: JobRecord, policy: Site, trust: KeyTrust, scope: Scope | None = None
) -> Assessment:
    """Return the answer under an approval; by default under a new one, for the columns that are offered now."""
    notice, start, site = record.notice, record.start, store.folder.site
    try:
        analysis = _verified(store, record, policy)
        pinned = start.keys if start and start.subject == subject_of(analysis) else None
        keys = protection(analysis, policy.require, trust, notice.keys, pinned)
    except RefusedError as error:
        return Assessment(Verdict.REFUSED, str(error))
    if analysis.code and not store.has_code(notice.uid, analysis.code):
        return Assessment(Verdict.AWAITING_APPROVAL, "the site has not received the code with the job's digest")
    terms = Mandate(
        site=site,
        analysis=analysis,
        folder=store.folder.job_folder(notice.uid),
        rule=keys.rule,
        columns=scope.columns if scope else None,
        waives_secure_sums=keys.waives_secure_sums,
    )
    try:
        check_epochs(policy, analysis.training.epochs)
        check_steps(policy, analysis.training.local_steps)
        data = permitted(under_mandate(policy, terms), terms.config).data
    except ClientError as error:
        return Assessment(Verdict.REFUSED, str(error))
    terms = terms if scope else terms.model_copy(update={"columns": visible_columns(data)})
    return Assessment(Verdict.AWAITING_KEYS if keys.awaited else Verdict.APPROVED, keys.awaited or "", terms)


def _verified(store: JobStore, record: JobRecord, policy: Site) -> Analysis:
    notice, enrolment = record.notice, store.folder.enrolment()
    if record.clash:
        raise RefusedError(f"job: it would replace the files of the job {record.clash} at the site; create it anew")
    if (analysis := store.analysis(notice.uid, notice.analysis)) is None:
        found = "the site has received none with the announced digest"
        raise RefusedError(f"analysis: {found}; if that lasts, use the same version at hub and site")
    if enrolment.site not in analysis.sites or len({*analysis.sites}) < len(analysis.sites):
        raise RefusedError(f"analysis: it must list {enrolment.site}, and no site twice; correct external.members")
    if analysis.config.job_name != notice.name:  # the audit log must name the job as the person has seen it
        raise RefusedError("analysis: it belongs to a job with another name; create the job anew")
    tried, rate = analysis.config.training, {"learning_rate": analysis.training.learning_rate}
    if tried and tried.model_copy(update=rate) != analysis.training:  # the person sees only the latter
        raise RefusedError("analysis: it has two different settings of the training; create the job anew")
    if (rule := policy.require.federation_rule) and rule.federation != enrolment.hub.federation:
        found = f"it names another federation than {enrolment.hub.federation}"
        raise RefusedError(f"require.secureAggregation: {found}; correct the site's policy")
    if analysis.code:
        check_takes_code(policy)
    return analysis
