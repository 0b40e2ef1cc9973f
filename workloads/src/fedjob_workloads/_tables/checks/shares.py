"""Read the training labels of tables, images and texts, for ``fedjob partition``."""

from fedjob_client._datasets.shared import SharedData
from fedjob_client.data.dataset import Array
from fedjob_protocol._messages.client_api import SurveyRequest
from fedjob_protocol._tables.keys import in_order
from fedjob_protocol._tables.summary import SURVEYED, TABLE
from fedjob_workloads._tables.site.example_table import ExampleTable
from fedjob_workloads._tables.site.opening.labels import coded
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.workload import trainer_part_of_model


def training_labels(request: SurveyRequest) -> dict[int, tuple[Array, int | None]]:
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
        train, _ = site.used(site.usable_keys())  # the rows that a job with all columns would use
        classes = levels
        if site.design.classes and not site.design.positive:  # listed in the manifest, and not merged into yes and no
            classes = site.design.classes
        labels[index] = (coded(train.outcome, classes, train.numbers), len(classes) or None)
    return labels
