"""Write the lines with which ``fedjob-client show`` begins: who asks, for which columns, and what would leave.

Some people read no further, so the summary repeats the job's warnings, and never promises more than the sections below.
"""

from collections.abc import Iterator

from fedjob_agent._approval.computation import purpose_and_columns
from fedjob_agent._approval.description import runs_foreign_code, warnings_of
from fedjob_agent._approval.records import JobRecord
from fedjob_agent._dialog.screen import literal
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_protocol._privacy.settings import secure_aggregation


def summary_lines(record: JobRecord, policy: SitePolicy, mandate: Mandate | None, refusal: str | None) -> Iterator[str]:
    """Summarise an open job. It has a mandate if the policy allows it, but the rows may still cause a refusal."""
    if record.project:
        yield f"Who asks: the researcher {literal(record.researcher)}, in the project {literal(record.project)}"
    else:
        yield "Who asks: the federation's coordinator"
    has_code = mandate is not None and runs_foreign_code(mandate.analysis)
    if mandate is not None:
        yield from _with_code(policy, mandate) if has_code else _built_in(policy, mandate)
        yield from (f"Warning: {line}" for line in warnings_of(policy, mandate))
    if refusal:
        yield f"What is refused: the whole job. {refusal}"
    elif mandate is not None and not has_code:
        yield "What is refused: nothing so far that stops the job. Your rules still apply while it runs."


def _with_code(policy: SitePolicy, mandate: Mandate) -> Iterator[str]:
    if pods := mandate.pods:
        code = "the job's own image" if mandate.analysis.image else "code that is not fedjob's"
        receiver = "perhaps to anyone" if pods.waives_isolation else "to the coordinator"
        nodes = mandate.config.nodes
        place = f"{nodes} pods that reach each other without TLS, and are" if nodes else "a pod"
        yield f"What runs: {code}, in {place} without your key. Your rules on rows and columns do not bind it."
        yield f"What leaves: whatever that code puts into its answers, {receiver}. It can read all mounted data."
    else:
        yield "What runs: code that is not fedjob's. There is no sandbox, and your rules do not bind it."
        yield "What leaves: whatever that code sends, to anyone. It can read all of this user's files."
    yield "The job claims the following, which only its code can confirm:"
    yield from (f"  {line}" for line in purpose_and_columns(policy, mandate))


def _built_in(policy: SitePolicy, mandate: Mandate) -> Iterator[str]:
    config = mandate.config
    yield from purpose_and_columns(policy, mandate)
    yield "What runs: the job brings no code."
    model = "a model trained on your data, and " if config.traits.trains else ""
    is_exception = mandate.project is not None and mandate.project.is_exception
    details = " They may be about single patients." if is_exception else ""
    yield f"What leaves: {model}statistics such as counts and sums, but no rows.{details} The full list is below."
    if secure_aggregation(config.privacy):
        yield "Who sees it: the coordinator, who gets the sums as totals over the sites (secure aggregation)."
        yield "  The other sites get pooled statistics, the final model and the report."
    else:
        yield "Who sees it: the coordinator, who can tell this site's part from those of the others."
        yield "  The other sites get pooled statistics, the final model and the report."
        yield "  The report may show this site's own figures."
