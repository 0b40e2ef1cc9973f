"""The references of the built-in datasets and models, from their declarations."""

import inspect
from collections.abc import Iterator
from typing import Final

from fedjob_protocol._registry.builtin import DATA_SETS, MODELS, implementation
from fedjob_workloads._tables.reading.options import FileFormat
from generator.keys import Keys
from generator.markdown import page, table
from generator.members import paragraphs

METRICS: Final = {
    "a classifier with two classes": (
        "`accuracy`, `auc`, `sensitivity` and `specificity`. The second class is the positive one, and is predicted "
        "from a probability of 0.5."
    ),
    "a classifier with more classes": (
        "`accuracy`. For up to 100 classes, a model for tables or for arrays other than images also reports `auc`, "
        "`sensitivity` and `specificity`, as the mean of each class against the rest."
    ),
    "`linear`, `poisson`, and `trees` for a number": "`rmse` and `r2`",
    "`cox`": "`concordance`, which is Harrell's C over the pairs within each client",
}


def data() -> str:
    """Return the page of all datasets."""
    keys = Keys()
    file_format = [keys.table(keys.schema(FileFormat)), *keys.nested()]
    return page(
        "Dataset parameters",
        "Name a dataset in `spec.data.name`, and put its parameters in `spec.data.parameters`. In a [site's "
        "policy](policy.md), they stand beside `path`. The guides are [Tables](../studies/tables.md) and "
        "[Data](../training/data.md).",
        *(block for name in DATA_SETS for block in _dataset(name, keys)),
        "## File format",
        "The layout of a file is detected. Set these parameters where the guess is wrong, or to recode a column.",
        *file_format,
    )


def _dataset(name: str, keys: Keys) -> Iterator[str]:
    schema = keys.schema(DATA_SETS[name])
    yield f"## {name}"
    if issubclass(DATA_SETS[name], FileFormat):
        # These datasets are prepared by all sites together, so their functions only refuse.
        yield paragraphs(schema["description"])
        yield "It also takes the parameters of the [file format](#file-format)."
        for key in keys.schema(FileFormat)["properties"]:
            del schema["properties"][key]
    else:
        yield _description(name)
    if schema["properties"]:
        yield keys.table(schema)
        yield from keys.nested()


def models() -> str:
    """Return the page of all models."""
    keys = Keys()
    blocks = []
    for name, parameters in MODELS.items():
        blocks += [f"## {name}", _description(name)]
        if parameters.model_fields:
            blocks += [keys.table(keys.schema(parameters)), *keys.nested()]
    return page(
        "Model parameters",
        "Name a built-in model in `spec.model.name`, and put its parameters in `spec.model.parameters`. A model "
        "without a table has no parameters. Only the [pretrained models](../training/fine-tuning.md) need PyTorch. "
        "For the models of a formula, see [Study parameters](study.md).",
        *blocks,
        "## Metrics",
        table(("model", "metrics besides `loss`"), METRICS.items()),
    )


def _description(name: str) -> str:
    return paragraphs(inspect.getdoc(implementation(name)) or "")
