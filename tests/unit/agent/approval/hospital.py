"""A site with a real folder and made-up patients. The test is its hub and its agent."""

import json
from datetime import UTC, datetime
from enum import Enum

from pydantic import BaseModel

from fedjob_agent._approval.bundles import BundleStore
from fedjob_agent._approval.desk import Desk
from fedjob_agent._approval.records import JobStore
from fedjob_agent._approval.review import Review
from fedjob_agent._state.folder import AgentFolder, Enrolment, write_record
from fedjob_client._secure.job import site_identity
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import FileInfo, JobFile
from fedjob_protocol._federation.keys import HubIdentity, KeyList, SiteKey
from fedjob_protocol._federation.site_api import JobNotice
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._user_code.bundle import digest_of
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig
from tests.unit.aggregator.harness import JOB
from tests.unit.client.policy.strict_member import Member

SITES = ("north", "south", "lake")
HUB = IdentityKey(b"hub").public
COLUMNS = ["age", "weight", "arm", "ill"]
SECURE = {"secureAggregation": {}, "columns": [{"name": "age"}]}


def demand(*allow, federation="heart"):
    return {"secureAggregation": {"federation": federation, "allow": allow}}


def an_analysis(**changes):
    """A logistic training; each change goes to the analysis or to its configuration."""
    own = {name: changes.pop(name) for name in [*changes] if name in JobScope.model_fields}
    names = {"job_uid": JOB, "job_name": "risk", "name": "north", "device": "CPU"}
    config = names | {"model": {"name": "logistic"}, "data": labelled()} | changes
    usual = {"rounds": 5, "training": {}, "strategy": "FedAvg", "weighting": "Uniform", "sites": SITES}
    return JobScope.model_validate({"config": config, "min_sites": len(own.get("sites", SITES))} | usual | own)


def labelled(**parameters):
    return {"name": "patients", "parameters": {"label": "ill"} | parameters}


def a_study(formula, *, study=None, **changes):
    parameters = {"formula": formula} | (study or {})
    naming = ClientConfig.naming(StrategySettings(name="Study", parameters=parameters))
    return an_analysis(model={"name": "none"}, data={"name": "patients"}, strategy="Study", **naming, **changes)


DIGEST = f"sha256:{'1' * 64}"
OTHER_VALUES = {
    "same_rows": "another client reads them",
    **dict.fromkeys(["code", "init_from", "model_digest"], DIGEST),
    **dict.fromkeys(["path", "trainer_path", "model_file"], "elsewhere"),
    **dict.fromkeys(["max_train_samples", "max_test_samples", "epochs", "hosts", "gradient_accumulation"], 2),
    "local_steps": 2,
    "restart": 1,
    "first_args": ["--rate=1"],
    "max_grad_norm": 2,
    "mixed_precision": "BFloat16",
    "update_type": "Int8",
    "local_baseline": True,
    "vectorize": True,
    "gpus": 2,
    "resources": {"cpu": "2"},
    "image": f"example.org/unet@{DIGEST}",
    "baseline": {},
    "training": {"batchSize": 2},
    **dict.fromkeys(["torchrun_processes", "nodes", "clients", "startup_seconds"], 2),
    "group_training": [{"first": 0, "count": 3, "epochs": 2, "batchSize": 2}],
    "class_names": {"1": "yes"},
    "trainer": "own:Trainer",
    "project": "heart-risk",
    "model_url": "http://127.0.0.1/model",
    "partition": {"scheme": "IID", "index": 0, "count": 2},
    "algorithm": {"name": "FedNova"},
    "columns": {"count": 2},
    "privacy": SECURE,
}
"""For the fields that are absent."""


def variations(message):
    """Yield the path of each field, however deep, with a message that differs only there."""
    for name, value in message:
        if type(message).model_fields[name].exclude:  # no message has it
            continue
        inner = variations(value) if isinstance(value, BaseModel) else [("", _other(name, value))]
        for path, other in inner:
            yield f"{name}.{path}".strip("."), type(message).model_validate(dict(message) | {name: other})


def _other(name, value):
    if name in ("delta", "rate_factor"):
        return value / 2
    if name == "columns" and value:
        return [dict(value[0]) | {"categories": ["x"]}]
    if isinstance(value, Enum):
        return next(each for each in type(value) if each != value)
    if isinstance(value, bool):
        return not value
    if isinstance(value, dict):
        return value | {"more": 1}
    if value is None:
        assert name in OTHER_VALUES, f"give {name} an example in OTHER_VALUES of {__file__}"
        return OTHER_VALUES[name]
    return value + {str: "x", tuple: ("x",)}.get(type(value), 1)


class Hospital:
    """The site `north`. Each call finds its agent as after a restart."""

    def __init__(self, path, **policy):
        self.path, self.folder, self._policy = path, AgentFolder(path), {}
        hub = HubIdentity(federation="heart", id=HUB, key=HUB, url="http://127.0.0.1:1")
        write_record(self.folder.enrolment_file, Enrolment(site="north", hub=hub))
        self.review = Review(self.folder)
        self.bundles = BundleStore(JobStore(self.folder))
        self.edit(**{"approval": "Ask", "trainers": ["builtin:logistic"], "entry": {"offer": COLUMNS}} | policy)
        self.list_keys(SITES)

    def edit(self, **policy):
        self._policy |= policy
        self.policy = Member(self.path, **self._policy).site

    def list_keys(self, names, *, confirms=True, waives=False):
        keys = {name: IdentityKey(name.encode()).public for name in names} | {"north": site_identity(self.path).public}
        record, sites = self.folder.key_record(), [SiteKey(name=name, key=key) for name, key in keys.items()]
        self.keys = KeyList(hub=HUB, number=record.newest.number + 1 if record.newest else 1, sites=sites)
        record = record.model_copy(update={"newest": self.keys})
        write_record(
            self.folder.keys_file, record.accepting(self.keys, lacks_secure_sums=waives) if confirms else record
        )

    def announce(self, analysis, *, archive=None, content=None, **changes):
        fields = {"uid": analysis.config.job_uid, "name": analysis.config.job_name, "analysis": analysis.digest}
        fields |= {"announced_at": datetime(2030, 1, 1, tzinfo=UTC), "state": "Active", "keys": self.keys.digest}
        self.notice, desk = JobNotice(**fields | changes), Desk(self.folder)
        if archive:
            listed = FileInfo(name=JobFile.CODE, digest=digest_of(archive), size=len(archive))
            self.notice = self.notice.model_copy(update={"files": (listed, *self.notice.files)})
        content = content or analysis.model_dump_json(by_alias=True).encode()
        desk.receive(self.notice, content if desk.lacks_analysis(self.notice) else None)
        if archive:
            self.fetch(archive)
        return self.answer()

    def fetch(self, archive):
        """Download the bundle of the last job, if the site wants it."""
        if listed := self.bundles.lacking(self.notice, self.policy):
            self.bundles.begin(self.notice.uid, listed, self.policy).write_bytes(archive)
            self.bundles.finish(self.notice.uid, listed.digest)

    def answer(self):
        """Return what the hub reads about the last job."""
        decision, self.mandate = Desk(self.folder).decide(self.notice, self.policy, self.folder.trust())
        may_run = decision.verdict == "Approved" or decision.approved_rounds is not None
        assert (self.mandate is not None) == may_run or self.notice.state != "Active"
        return f"{decision.verdict}: {decision.message}".removesuffix(": ")

    def approve(self):
        self.review.approve(self.notice.uid, self.notice.analysis)
        return self.answer()

    def start(self):
        Desk(self.folder).started(self.notice)

    def show(self):
        return "\n".join(self.review.show(self.notice.uid))

    def audit(self):
        return [*map(json.loads, (self.path / "audit.jsonl").read_text().splitlines())]
