"""The member of an approved job in the test's event loop, with a real aggregator. The test is its operator."""

import json
from contextlib import asynccontextmanager

from fedjob_agent._member.mandated import with_mandate
from fedjob_client._policy.mandate import MANDATE_VARIABLE
from fedjob_client._tasks.transfer.aggregator import open_session
from fedjob_client.settings import Settings
from fedjob_protocol._messages.registration import MemberAnswer, MemberRequest
from fedjob_protocol._numerics.seeds import init_seed, training_seed
from tests.support.parties import Member
from tests.unit.aggregator.harness import JOB, running


def as_json(message):
    return message.model_dump(mode="json", by_alias=True)


class Mandated(Member):
    def __init__(self, site, api, session):
        self.api, self.config = api, site.mandate.config
        (file := site.path / "mandate.json").write_text(site.mandate.model_dump_json(by_alias=True))
        settings = Settings(site=site.policy, server_urls=(api.url,), state_dir=site.path)
        super().__init__(with_mandate(settings, {MANDATE_VARIABLE: str(file)}), session)

    async def close(self):
        await super().close()
        self.service.guard.close()

    async def refusal(self, body, path="/v1/steps?wait=30", method="POST"):
        """Send a request; return the refusal for its line in the audit log, or the failure of its work."""
        self.last = answer = await self.call(method, path, body)
        if "code" not in answer:
            return next(iter(answer.get("answers", {}).values()), answer).get("message")
        describe = self.service.describer(MemberRequest(id="0" * 32, method=method, path=path, body=json.dumps(body)))
        about = describe(MemberAnswer(boot_id="boot", status=answer["status"], body=json.dumps(answer)))
        return about.refused or f"error: {about.error}"

    async def take(self, config=None):
        return await self.refusal(as_json(config or self.config), "/v1/job", "PUT")

    def survey(self, **question):
        return {"jobUid": JOB, "clients": [0], "round": 0, "purpose": "Survey", "question": question}

    def round(self, number, base=None):
        root = f"{self.api.url}/v1/rounds/{number}"
        target = {"term": 1, "attempt": 1, "bootId": "boot", "deadlineSeconds": 60}
        target |= {"uploadUrl": f"{root}/updates/0", "failureUrl": f"{root}/failures/0"}
        task = {"jobUid": JOB, "clients": [0], "round": number, "destination": target}
        if base is None:
            return task | {"seed": init_seed(seed=0)}
        seed = training_seed(seed=0, round_number=number, index=0)
        return task | {"origin": self.origin(base), "config": {"seed": seed}, "seeds": {0: seed}}

    def evaluation(self, base, **question):
        return self.survey(**question) | {"purpose": "Evaluation", "round": base["round"], "origin": self.origin(base)}

    def origin(self, base):
        return base | {"modelUrl": f"{self.api.url}/v1/models/{base['round']}"}


@asynccontextmanager
async def member_for(site, analysis, **announced):
    site.announce(analysis, **announced)
    assert site.approve() == "Approved"
    async with running(site.path.parent / site.notice.uid) as api, open_session(None) as session:
        member = Mandated(site, api, session)
        try:
            yield member
        finally:
            await member.close()
