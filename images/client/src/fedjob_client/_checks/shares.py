"""Count the examples of each client without training.

``fedjob partition`` runs this module as a program. It reads a `SurveyRequest` as JSON from standard input, and writes a
`Survey` to standard output. If data cannot be read, it exits with code 1 and a line on standard error.
"""

import sys

import numpy as np

from fedjob_client._datasets.registry import load_labels, load_owners
from fedjob_client._datasets.shared import SharedData
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ClientError
from fedjob_protocol._messages.client_api import ClientShare, Survey, SurveyRequest
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.summary import SURVEYED, TABLE
from fedjob_workloads._tables.site.example_table import ExampleTable
from fedjob_workloads._tables.site.site_table import SiteTable, coded
from fedjob_workloads._tables.site.statistics import usable
from fedjob_workloads._tables.site.workload import trainer_part_of_model


def survey(request: SurveyRequest) -> Survey:
    """Count the training examples of every client by class. A divided data set is read only once."""
    # By data set and partition: all labels, the number of classes, and the part that owns each example.
    divided: dict[str, tuple[Array, int | None, Array]] = {}
    tables = _table_labels(request)
    shares: list[ClientShare] = []
    for client in request.clients:
        data = client.data
        if data.name in SURVEYED:  # a table, images or texts
            labels, num_classes = tables[client.index]
        elif data.partition is None:
            labels, num_classes = load_labels(data, seed=request.seed, index=client.index)
        else:
            key = data.model_dump_json(exclude={"partition": {"index"}})
            if key not in divided:
                divided[key] = load_owners(data, seed=request.seed, index=client.index)
            labels, num_classes, owner = divided[key]
            labels = labels[owner == data.partition.index]
        counts = None
        if num_classes is not None:
            counts = tuple(int(count) for count in np.bincount(labels, minlength=num_classes))
        shares.append(ClientShare(index=client.index, name=client.name, examples=len(labels), labels=counts))
    return Survey(clients=tuple(shares))


def _table_labels(request: SurveyRequest) -> dict[int, tuple[Array, int | None]]:
    """Return the training labels of each client with a table, and the number of classes of all of them together."""
    shared = SharedData()  # files are read once for all parts
    sites: dict[int, SiteTable] = {}
    for client in request.clients:
        if client.data.name == TABLE:
            table_type = trainer_part_of_model(request.model).table_type
            sites[client.index] = table_type(client.data, request.model, None, shared)
        elif client.data.name in SURVEYED:
            sites[client.index] = ExampleTable(client.data, shared)
    levels = in_order({level for site in sites.values() for level in site.train.outcome.levels})
    labels = {}
    for index, site in sites.items():
        train, _ = site.used(column.key for column in usable(site))  # the rows that a job with all columns would use
        classes = levels
        if site.design.classes and not site.design.positive:  # listed in the manifest, and not merged into yes and no
            classes = site.design.classes
        labels[index] = (coded(train.outcome, classes, train.numbers), len(classes) or None)
    return labels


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
