"""The reference of a site's policy file, from the models that validate it."""

from collections.abc import Iterator

from pydantic.json_schema import JsonSchemaValue

from fedjob_client._policy.offers import ANALYSIS, HELD_OUT
from fedjob_client._policy.policy import QueryData, SiteFile
from generator.keys import Keys, referenced
from generator.markdown import codes, page, table


def policy() -> str:
    """Return the page."""
    keys = Keys()
    return page(
        "Policy keys",
        "This page lists every key of a site's policy file. [The guide](../consortium/policy.md) shows how to write "
        "one, and [Disclosure limits](../consortium/disclosure.md) explains `statistics`.",
        keys.table(_as_written(keys)),
        *keys.nested("##"),
        *_open_parameters(),
        *_studies(),
        *_readers(),
    )


def _as_written(keys: Keys) -> JsonSchemaValue:
    """Return the schema of the file, parts of which validators convert to other models."""
    schema = keys.schema(SiteFile)
    fields = schema["properties"]
    referenced(fields["data"]["additionalProperties"])["properties"] = keys.schema(QueryData)["properties"]
    del fields["bases"]["items"]

    demands = referenced(fields["require"])["properties"]
    by_federation = referenced(demands.pop("federationRule")["anyOf"][0])
    secure = referenced(demands["secureAggregation"]["anyOf"][0])
    secure["properties"] = by_federation["properties"] | secure["properties"]
    del secure["required"]
    return schema


def _open_parameters() -> Iterator[str]:
    shares = " or ".join(map(str, HELD_OUT))
    yield "## Parameters that a job may set"
    yield (
        "A job cannot change a [parameter](data.md) that the policy sets. It may repeat most of them, so the server "
        "can test guesses of their values: keep passwords out of the policy. A job cannot select rows with "
        "`partition`, `maxTrainSamples` or `maxTestSamples`. Of the parameters that the policy leaves out, it may set "
        "only these:"
    )
    rows = [
        ("table", codes(sorted(ANALYSIS)), "The job's `ignore` is added to the site's."),
        ("table", "`heldOut`", f"It must be {shares}, since nearly equal shares would differ by one row."),
        ("images, texts", "`classes`", "The job's list must contain any classes that the policy lists."),
    ]
    yield table(("data", "parameter", "condition"), rows)


def _studies() -> Iterator[str]:
    yield "## Conditions for formulas"
    yield "A formula needs `Study` in `algorithms`, and `statistics`. Other keys then have these effects:"
    effects = {
        "no `trainers`": "Every model of a study is allowed, but no training.",
        "`trainers`": (
            "Only the listed models are allowed, such as `builtin:cox`. Propensity weights need `builtin:logistic`. A "
            "study without a model counts as logistic if the outcome has categories or only 0 and 1, and otherwise as "
            "linear."
        ),
        "`label`, or `time` and `event`": "The left side of the formula must be made of these columns.",
        "`positive`": (
            "If the outcome has more than two values, the study needs the same `positive`, and cannot select its "
            "subset by the outcome."
        ),
        "`heldOut`, `testPath`": (
            "The held-out rows are not offered. With `heldOut`, the site refuses a new project with studies."
        ),
        "`missing`, `classes`, `classWeights`, `split`": "These have no effect; a formula uses the complete rows.",
    }
    yield table(("the policy has", "effect"), effects.items())
    yield "## Conditions for boosted trees"
    yield "The histograms of trees can reveal single rows, so `trainers` must list `builtin:trees`."
    conditions = {
        "no `allowSmallGroups`": "The job needs secure aggregation.",
        "`minCell`": (
            "The job's `minLeafRows` must be at least as large. With `group`, it must exceed the rows of any "
            "`minCell` - 1 patients."
        ),
        "`allowQuantiles: false`, or `recordPrivacy`": "Trees are refused.",
    }
    yield table(("the policy has", "effect"), conditions.items())


def _readers() -> Iterator[str]:
    yield "## The dataset of an entry without a name"
    readers = {
        "`.npz`": "`npz`",
        "`.csv`": (
            "`csv`. It is `table` for the strategy `Newton`, if a parameter exists only for `table`, or if the policy "
            "has `statistics` and the entry is called `table`."
        ),
        "any other extension": (
            "`table`, if the policy has `statistics` and no parameter exists only for `csv`. Otherwise the rule for "
            "`.csv` applies."
        ),
        "a folder of `.parquet` files": "`table`, if the policy has `statistics` and `approval`.",
    }
    yield table(("file", "dataset"), readers.items())
