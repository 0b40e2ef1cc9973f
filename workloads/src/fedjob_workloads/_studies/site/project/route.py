"""Choose between the pooled count and each site's own rules. This needs no rows, so all sites choose alike."""

from fedjob_protocol.declaration import StudyMethod
from fedjob_workloads._studies.consent.fits import fits_of
from fedjob_workloads._studies.consent.rules import changed_treatment, omitting_sites
from fedjob_workloads._studies.schemas.effects import joint_variables
from fedjob_workloads._studies.schemas.families import supports
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.pooled.refusals import FEWER_GROUPS


def by_site_advice(selection: Selection, *, may_be_linear: bool) -> str | None:
    """Return ``None`` if a study can be pooled. Otherwise, return the way on in case a site refuses it."""
    formula = selection.formula
    study = selection.parameters
    if setting := omitting_sites(study):
        return f"{setting} needs allowSiteEstimates at every site; remove it, {FEWER_GROUPS}"
    if joint := joint_variables(selection):  # its groups under another treatment are no columns of the actual rows
        return changed_treatment(joint)
    if formula.time:
        return _for_survival(selection)
    if not supports(study.model, StudyMethod.POOLING):
        return f"use a linear, logistic or Poisson model, {FEWER_GROUPS}"
    if study.site_estimates:
        return f"omit site_estimates, {FEWER_GROUPS}"
    if study.validation:  # each site ranks its own patients
        return f"omit validation, {FEWER_GROUPS}"
    if study.propensity and any(
        fit.formula.adjusts_for_site or fit.formula.has_site_term for fit in fits_of(selection)
    ):
        return f"leave out the terms with .site, {FEWER_GROUPS}"
    if study.robust or formula.cluster:  # a Poisson model's sandwich is pooled, and `pairs_of_terms` judges its cells
        return f"omit robust and cluster(), {FEWER_GROUPS}"
    # In a linear or Poisson model, a fit within sites has the plain fit's weights, apart from one factor for each site.
    # So the two fits together would show the sites' own sums.
    is_logistic = study.family.is_logistic if study.model else not may_be_linear
    if not is_logistic and (formula.adjusts_for_site or formula.has_site_term):
        cause = "only a logistic model can adjust for the site without showing each site's sums"
        stating = "" if study.model else 'state model="logistic" if the outcome is 0 or 1, '
        return f"{cause}; leave out the term with .site, {stating}{FEWER_GROUPS}"
    if formula.has_site_term or formula.has_random_intercept:
        return "this term also needs allowSiteEstimates at every site; adjust for the site with strata(.site) instead"
    return None


def _for_survival(selection: Selection) -> str:
    ways = [] if selection.formula.adjusts_for_site else ["add strata(.site)"]
    if selection.parameters.time_grid:
        ways.append("use a wider time_grid or the grid of earlier analyses")
    if selection.parameters.periods:
        ways.append("use wider periods or those of earlier analyses")
    return ", ".join([*ways, FEWER_GROUPS])
