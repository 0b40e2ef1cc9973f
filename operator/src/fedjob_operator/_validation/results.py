"""The rules for ``spec.results``. Only a pod of the job can find out whether the destination takes files."""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._storage.object_urls import is_object_url, url_problem


def results_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems that the API server finds too."""
    results = spec.results
    if results is None:
        return
    if (results.url is None) == (results.claim_name is None):
        yield Problem("spec.results", "needs exactly one of url and claimName")
    if results.url and not is_object_url(results.url):
        yield Problem("spec.results.url", "must start with s3://, gs:// or az://")
    if results.secret_name and not results.url:
        yield Problem("spec.results.secretName", "is only for url")
    if results.path and not results.claim_name:
        yield Problem("spec.results.path", "is only for claimName; a url includes its folder")
    if results.path and ".." in results.path.split("/"):
        yield Problem("spec.results.path", "must not have a part ..")


def results_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the other problems."""
    results = spec.results
    if results is None:
        return
    if results.url and (message := url_problem(results.url)):
        yield Problem("spec.results.url", message)
    storage = spec.aggregator.storage
    if results.claim_name and results.claim_name in (storage.claim_name, storage.continue_from):
        yield Problem("spec.results.claimName", "is the aggregator's claim, which has one writer; name another one")


def ignored_results_fields(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield a note on each field that has no effect in a local run."""
    results = spec.results
    ignored = "is ignored by `fedjob run`"
    if results is None:
        return
    if results.claim_name:
        remedy = "get the results with `fedjob model pull` and `fedjob report`"
        yield Problem("spec.results.claimName", f"{ignored}; {remedy}")
    if results.secret_name:
        yield Problem("spec.results.secretName", f"{ignored}, which writes with the credentials in your environment")
    if results.template:
        yield Problem("spec.results.template", ignored)
