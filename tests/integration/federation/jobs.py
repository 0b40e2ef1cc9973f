"""Manifests for the federation `heart` and its made-up patients."""

from tests.support.runs import manifest

COLUMNS = [{"name": "age"}, {"name": "sex", "categories": ["female", "male"]}]


def training(name, *, rounds=3, secure=True, members=None, trainer=None, **spec):
    group = {"name": "sites", "external": {"federation": "heart", **({"members": members} if members else {})}}
    defaults = {
        "rounds": rounds,
        "model": {"name": "logistic"},
        "data": {"name": "patients", "parameters": {"label": "ill", "classes": ["no", "yes"]}},
        "strategy": {"weighting": "Uniform"},
        "evaluation": {"modes": ["Clients"]},
        "clientGroups": [group | ({"trainer": trainer} if trainer else {})],
        **({"privacy": {"secureAggregation": {}, "columns": COLUMNS}} if secure else {}),
    }
    return manifest(name, **defaults | spec)


def waiting_message(run):
    """The message of a job that waits for its sites; empty for any other."""
    conditions = run.folder.status().conditions if run.folder.document() else ()
    return " ".join(each.message for each in conditions if each.reason == "AwaitingApproval")
