"""Count the examples of each client without training.

``fedjob partition`` runs this module as a program. It reads a `SurveyRequest` as JSON from standard input, and writes a
`Survey` to standard output. If data cannot be read, it exits with code 1 and a line on standard error.
"""

import sys

import numpy as np

from fedjob_client._datasets.registry import load_dataset
from fedjob_client._datasets.shared import SharedData
from fedjob_client._lifecycle.workload import tables_part
from fedjob_client.errors import ClientError
from fedjob_protocol._messages.client_api import ClientShare, Survey, SurveyRequest
from fedjob_protocol._tables.summary import SURVEYED


def survey(request: SurveyRequest) -> Survey:
    """Count the training examples of every client by class. A divided data set is read only once."""
    shared = SharedData()
    has_tables = any(client.data.name in SURVEYED for client in request.clients)
    tables = tables_part().training_labels(request) if has_tables else {}
    shares: list[ClientShare] = []
    for client in request.clients:
        data = client.data
        if data.name in SURVEYED:  # a table, images or texts
            labels, num_classes = tables[client.index]
        else:
            dataset = load_dataset(data, seed=request.seed, index=client.index, shared=shared)
            labels = dataset.train.y
            num_classes = dataset.num_classes
        counts = None
        if num_classes is not None:
            counts = tuple(int(count) for count in np.bincount(labels, minlength=num_classes))
        shares.append(ClientShare(index=client.index, name=client.name, examples=len(labels), labels=counts))
    return Survey(clients=tuple(shares))


def main() -> None:
    """Run the program."""
    request = SurveyRequest.model_validate_json(sys.stdin.buffer.read())
    try:
        result = survey(request)
    except ClientError as error:
        sys.exit(str(error))
    print(result.model_dump_json(by_alias=True))  # noqa: T201 - the program's output


if __name__ == "__main__":
    main()
