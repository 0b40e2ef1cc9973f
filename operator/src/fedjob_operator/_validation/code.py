"""Check ``spec.code``: where the files come from, and that some pod can use them."""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.code import algorithm_code, group_code, groups_with_code, needs_preparation
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._user_code.sources import PATH_RULE, leaves_folder, source_problems

NEEDS_CONTENT: Final = "needs git, requirements or configMap"
ONLY_ONE_SOURCE: Final = "cannot be combined with configMap; remove one of them"
DIGEST_RULE: Final = "belongs with configMap; set both or neither"
NO_FALLBACK: Final = "is only for an archive without requirements; remove it"
ONLY_LOCAL: Final = "file:// is only for `fedjob run`; pods need the URL of a server"


def code_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the fields that are invalid, or contradict each other. The CRD states these rules in CEL, too."""
    code = spec.code
    if code is None:
        return
    if not needs_preparation(code) and code.config_map is None:
        yield Problem("spec.code", NEEDS_CONTENT)
    if code.git and code.config_map:
        yield Problem("spec.code.git", ONLY_ONE_SOURCE)
    if (code.config_map is None) != (code.digest is None):
        yield Problem("spec.code.digest", DIGEST_RULE)
    if code.fallback and needs_preparation(code):
        yield Problem("spec.code.fallback", NO_FALLBACK)
    if code.requirements and leaves_folder(code.requirements):
        yield Problem("spec.code.requirements", PATH_RULE)
    if code.git:
        yield from (Problem(f"spec.code.git.{name}", rule) for name, rule in source_problems(code.git))


def cluster_code_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the settings that no pod could follow."""
    code = spec.code
    if code is None:
        return
    # Any group may need the code of a user's algorithm. The manifest may not say whether that has a part for the
    # sites, so this is left to the aggregator, which loads the class.
    has_custom_algorithm = bool(module_of(spec.strategy.name))
    with_code = {group.name for group in spec.client_groups if group.trainer or has_custom_algorithm}
    for name in code.groups:
        if name not in with_code:
            yield Problem("spec.code.groups", f'there is no group "{name}" with a trainer')
    if code.git is None and code.config_map is None:
        yield Problem("spec.code.requirements", "is a file of the code; set code.git too, or use `fedjob submit`")
    if code.git and code.git.is_local:
        yield Problem("spec.code.git.url", ONLY_LOCAL)
    if code.git:
        yield from _site_problems(spec)
    if needs_preparation(code) and not groups_with_code(spec) and not algorithm_code(spec):
        field = "spec.code.git" if code.git else "spec.code.requirements"
        message = "is for pods with a trainer or an algorithm of yours, but the job has none; remove it"
        if federation_of(spec) and not code.git:
            message = "cannot be installed at the sites; remove it, and name an image with the packages in the group"
        yield Problem(field, message)


def _site_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    for group in spec.client_groups:
        if group.external and group.external.federation and group_code(spec, group):
            cause = f"the sites of group {group.name} approve an archive, and fetch nothing"
            remedy = "remove it and use `fedjob submit`; if they have the trainer, list the other groups in code.groups"
            yield Problem("spec.code.git", f"{cause}; {remedy}")
