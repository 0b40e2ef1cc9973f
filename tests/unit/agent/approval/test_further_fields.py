"""A field that is added to a job reaches the approval screen and the audit log without an edit of either."""

import json
from pathlib import Path
from unittest.mock import Mock

import pytest
from pydantic import create_model

from fedjob._manifest.reading import load_manifest
from fedjob_agent._approval.computation import computation_lines
from fedjob_agent._member.auditor import Auditor, asked_subject
from fedjob_agent._policy import manifest
from fedjob_client._lifecycle.loader import TrainerLoader, job_digest
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import NO_SITE
from fedjob_client.settings import Settings
from fedjob_operator._api.types import dump
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol.config import ClientConfig, DataConfig
from tests.support.builders import JobBuilder
from tests.unit.agent.approval.hospital import SECURE, an_analysis
from tests.unit.client.builders import a_config
from tests.unit.client.policy.strict_member import Member

MANIFESTS = sorted((Path(__file__).parents[3] / "data/manifests/valid").glob("*.yaml"))
TEXT = 'x"\nWith whom'
FULL = an_analysis(
    algorithm={"name": "FedNova"},
    baseline={},
    privacy=SECURE | {"differential": {"unit": "Client", "noiseMultiplier": 1, "maxEpsilon": 1}},
    group_training=[{"first": 0, "count": 3, "epochs": 1, "batchSize": 32}],
)
PARTS = [
    *("", "training", "training.optimizer"),
    *("config", "config.model", "config.data", "config.algorithm", "config.baseline", "config.group_training"),
    *("config.privacy", "config.privacy.differential", "config.privacy.secure_aggregation", "config.privacy.columns"),
]


def with_field(message, path, value):
    """Return a message as if the class of its part at a path had the further field ``madeUp``."""
    if isinstance(message, tuple):
        return (with_field(message[0], path, value),)
    name, _, rest = path.partition(".")
    if name:
        value = with_field(getattr(message, name), rest, value)
        annotation = tuple[type(value[0]), ...] if isinstance(value, tuple) else type(value)
        field = {name: (annotation, ...)}
    else:
        name = "made_up"
        field = {name: (str, "usual")}
    extended = create_model("Extended", __base__=type(message), **field)
    return extended(**dict(message) | {name: value})


def screen(analysis):
    return list(computation_lines(analysis, NO_SITE, None))


@pytest.mark.parametrize("path", PARTS)
def test_the_screen_quotes_a_further_field(path):
    (line,) = (line for line in screen(with_field(FULL, path, TEXT)) if json.dumps(TEXT) in line)
    assert line.isprintable()


@pytest.mark.parametrize("path", ["", "training", "config", "config.model", "config.data"])
def test_a_further_field_with_its_default_changes_no_screen(path):
    assert screen(with_field(FULL, path, "usual")) == screen(FULL)


@pytest.mark.parametrize("path", PARTS)
def test_the_audit_log_has_a_further_field(path, tmp_path):
    analysis = with_field(FULL, path, TEXT)
    member = Member(tmp_path, trainers=["builtin:logistic"])
    auditor = Auditor(tmp_path / "audit.jsonl", Mock(analysis=analysis, project=None))
    auditor.begin(analysis.config, member.join(an_analysis().config), member.site)
    auditor.write(Outgoing(task="join"), "server")
    (line,) = (tmp_path / "audit.jsonl").read_text().splitlines()
    assert f'"madeUp": {json.dumps(TEXT)}' in json.dumps(json.loads(line)["analysis"])


def test_without_a_federation_the_audit_log_has_a_further_setting_of_the_first_training():
    config = with_field(FULL.config.model_copy(update={"training": FULL.training}), "training", TEXT)
    assert asked_subject(config)["analysis"]["training"] == {"madeUp": TEXT}


def test_a_further_field_separates_the_states_of_jobs_unless_it_has_its_default():
    assert job_digest(with_field(FULL.config, "", "usual")) == job_digest(FULL.config)
    assert job_digest(with_field(FULL.config, "", TEXT)) != job_digest(FULL.config)


def test_no_field_hides_another_of_the_same_name():
    """The screen puts the fields of job and data side by side, and the audit log adds entries of its own."""
    others = {*DataConfig.model_fields, "batch_size", "file", "code", "design", "named_only", "sends", "scope"}
    assert ClientConfig.model_fields.keys() & others == {"name"}  # the screen has neither name


def checked_configs(document):
    spec = manifest._Spec.model_validate(document)
    return [manifest._config(spec, group) for group in spec.client_groups]


def test_the_check_of_a_manifest_carries_a_further_field_of_a_group(monkeypatch):
    monkeypatch.setattr(manifest, "ClientConfig", type(with_field(FULL.config, "", TEXT)))
    group = {"name": "sites", "madeUp": TEXT, "replicas": 2, "seed": 5}
    (config,) = checked_configs({"model": {"name": "mlp"}, "data": {"name": "digits"}, "clientGroups": [group]})
    assert (config.made_up, config.seed) == (TEXT, 0)


NOT_CHECKED = {
    *("index", "clients", "startup_seconds", "stateless", "project", "baseline", "training"),
    "same_rows",  # only a job's own clients get it
    *("newton", "algorithm"),  # `decisions` adds these
}


@pytest.mark.parametrize("file", MANIFESTS, ids=lambda file: file.stem)
def test_the_check_of_a_manifest_sets_every_field_that_the_operator_sets(file):
    """If this fails for your field, set it in ``_config`` of the client's ``_policy/manifest.py``."""
    spec = dump(load_manifest(file).spec)
    job = JobBuilder(spec=spec).accepted().build()
    checked = {config.group: config for config in checked_configs(spec)}
    for entry in job.status.layout:
        sent = client_config(job, role=PodRole.CLIENT, index=entry.first)
        assert set_fields(sent) - set_fields(checked[sent.group]) - NOT_CHECKED == set()


@pytest.mark.parametrize("file", MANIFESTS, ids=lambda file: file.stem)
def test_a_field_of_a_group_is_copied_to_the_config_and_the_context_that_have_its_name(file):
    job = JobBuilder(spec=dump(load_manifest(file).spec)).accepted().build()
    groups = {group.name: group for group in job.spec.client_groups}
    for entry in job.status.layout:
        config = client_config(job, role=PodRole.CLIENT, index=entry.first)
        context = TrainerLoader(a_config(), Settings()).context(config)
        for name in set_fields(groups[entry.group]) - {"name", "data", "training", "stateless"}:  # these are derived
            value = getattr(groups[entry.group], name)
            assert getattr(config, name, value) == value, f"copy {name} in the operator's _build/config.py"
            assert getattr(context, name, value) == value, f"copy {name} in the client's _lifecycle/loader.py"


def set_fields(config):
    return set(config.model_dump(exclude_defaults=True))
