"""Let three sites of a release demand privacy, and keep their keys, seals, ledgers and audit logs."""

import yaml

from tests.released.recording.folders import finish
from tests.released.serving import SITES, at_site, list_analysis, run_with_sites
from tests.support.cohorts import COLUMNS, cohort, write_table
from tests.support.runs import manifest

TABLE = {"name": "table", "label": "ill", "classes": [0, 1]}
DATA = {
    "patients": TABLE | {"path": "patients.csv"},
    "registry": TABLE | {"path": "registry.csv", "numeric": ["age"]},
}
COMMON = {"model": {"name": "logistic"}, "clientGroups": [{"name": "hospitals", "external": {"members": list(SITES)}}]}
SPECS = {
    "masked": {
        "rounds": 25,
        "strategy": {"name": "Newton"},
        "data": {"name": "patients", "parameters": {"label": "ill", "classes": [0, 1]}},
        "privacy": {"secureAggregation": {}, "columns": COLUMNS},
    },
    "noisy": {
        "rounds": 2,
        "strategy": {"weighting": "Uniform"},
        "data": {"name": "registry", "parameters": {"label": "ill", "classes": [0, 1]}},
        "training": {"epochs": 1, "batchSize": 20},
        "evaluation": {"modes": []},
        "privacy": {
            "secureAggregation": {},
            "differential": {"unit": "Record", "noiseMultiplier": 3, "maxEpsilon": 4},
            "columns": [{"name": "age", "mean": 60, "scale": 10}],
        },
    },
}


def write_sites(programs, folder):
    """Write the sites' folders after two jobs, with their keys and what their ledgers show."""
    for seed, name in enumerate(SITES):
        (folder / name).mkdir(parents=True)
        write_table(folder / name / "patients.csv", cohort(seed, 100))
        write_table(folder / name / "registry.csv", cohort(10 + seed, 60))
    keys = {name: at_site(programs, folder / name, "key").strip() for name in SITES}
    rules = {"secureAggregation": {"parties": keys}, "recordPrivacy": {"registry": {"epsilon": 8, "delta": 1e-5}}}
    policy = {"data": DATA, "trainers": ["builtin:logistic"], "statistics": {}, "require": rules}
    for name in SITES:
        (folder / name / "site.yaml").write_text(yaml.safe_dump(policy, sort_keys=False))
        at_site(programs, folder / name, "ledger", "create", "registry", "--site=site.yaml")
    for name, spec in SPECS.items():
        (folder / f"{name}.yaml").write_text(yaml.safe_dump(manifest(name, **COMMON, **spec)))
    list_analysis(programs, folder, "masked.yaml")
    for name in SPECS:
        run_with_sites(folder, f"{name}.yaml", name, programs)
    ledger = at_site(programs, folder / SITES[0], "ledger", "show", "--site=site.yaml")
    finish(folder, {"keys": keys, "ledger": ledger})
