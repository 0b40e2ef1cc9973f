"""Add ``training.localBaseline`` to a manifest that ``fedjob init`` has drafted, or mention it in a comment.

With a local baseline, each site also trains a model alone, which shows whether federating helps it.
"""

from typing import Any, Final

from fedjob._errors import ManifestError
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob_operator._api.resolve import is_secure
from fedjob_operator._validation.local_baseline import baseline_problems

_SETTING: Final = "spec.training.localBaseline=true"


def with_baseline(document: dict[str, Any], *, is_wanted: bool | None) -> dict[str, Any]:
    """Return a draft with the setting, if it is wanted; raise `FedjobError` if the job cannot have it."""
    changed: dict[str, Any] = apply_overrides(document, [_SETTING]) if is_wanted else document
    spec = check_document(changed).spec
    if problems := list(baseline_problems(spec)):
        raise ManifestError(problems)
    return changed


def baseline_comment(document: dict[str, Any]) -> list[str]:
    """Return a line for the head of a manifest, if its job can have the setting."""
    spec = check_document(document).spec
    if spec.training.local_baseline:
        result = "only that site sees how they compare" if is_secure(spec) else "the report compares the two models"
        return [f"With localBaseline, each site also trains alone, and {result}."]
    job_with_baseline = check_document(document, [_SETTING])
    if any(baseline_problems(job_with_baseline.spec)):
        return []
    if is_secure(spec):
        return ["To let each site learn whether federating helps it, set spec.training.localBaseline to true."]
    return ["To learn whether federating helps each site, set spec.training.localBaseline to true."]
