"""Choose the clients with which ``fedjob try`` measures whether ``training.vectorize`` would save time.

With that setting, the clients of a host that are selected for a round train together, so the measurement takes as many
clients as a host has in an average round.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.resolve import clients_per_round, group_size, num_clients
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.clients import client_group, clients_per_pod
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps.tasks import training_config
from fedjob_operator._validation.vectorize import obstacle
from fedjob_protocol.config import ClientConfig

MAX_MEASURED_CLIENTS: Final = 32


def host_to_measure(job: FederatedJob, index: int, import_path: str, chosen: Mapping[str, int]) -> ClientConfig | None:
    """Return the settings of such a host in a client's group; ``None`` if no two clients would train together.

    ``chosen`` has the ``clientsPerPod`` that a run on this machine would choose for groups that set none.
    """
    spec = job.spec
    group = client_group(job, index)
    # An obstacle is a reason why the job cannot have the setting.
    if group.external is not None or group.trainer or obstacle(spec):
        return None
    clients_per_host = chosen.get(group.name, clients_per_pod(group))
    hosted = min(clients_per_host, group_size(group))
    in_average_round = round(hosted * clients_per_round(spec) / num_clients(spec))
    selected = min(in_average_round, MAX_MEASURED_CLIENTS)
    if selected < 2:
        return None
    first_client = next(entry.first for entry in job.status.layout if entry.group == group.name)
    config = client_config(job, role=PodRole.CLIENT, index=first_client, trainer_path=import_path)
    training = training_config(job, round_number=1, index=first_client)
    # The field "hosts" is the number of clients that the process hosts.
    return config.model_copy(update={"hosts": selected, "training": training, "baseline": None})
