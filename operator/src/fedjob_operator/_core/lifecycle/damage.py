"""Tell the user how to go on when the newest checkpoint of a job is damaged."""

import json
from typing import Final

from fedjob_operator._api.resolve import built_in_model, project_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.aggregator_api import Damage

INTACT: Final = "which is intact, with spec.model.initFrom: "
"""A failed job on a cluster still serves its earlier models if its message has these words."""


def damage_message(job: FederatedJob, damage: Damage, *, is_on_cluster: bool) -> str:
    """Return the problem and its remedies."""
    remedies = f"{damage.problem}; restore the file, or start a new job"
    if built_in_model(job.spec).outcome is Outcome.NONE or project_of(job.spec):  # they have no initFrom
        return remedies
    origin = f"{{file: {json.dumps(damage.intact_file, ensure_ascii=False)}}}"
    if is_on_cluster:
        name = json.dumps(job.metadata.name)
        origin = f"{{federatedJob: {{name: {name}, checkpoint: Round, round: {damage.intact_round}}}}}"
    return f"{remedies} under another name from round {damage.intact_round}, {INTACT}{origin}"
