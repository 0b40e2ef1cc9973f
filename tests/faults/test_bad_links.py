"""Three members behind bad links end with the undisturbed digests, whatever a seed does to them.

Each fault waits for a number of bytes on one member's link. It is drawn from what the undisturbed job has moved there,
so it strikes in the middle of a transfer on a machine of any speed.
"""

import asyncio
import random
from contextlib import AsyncExitStack, ExitStack, closing
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

import pytest

from tests.support.background import Background
from tests.support.certificates import make_certificate
from tests.support.cutting_proxy import cutting_proxy
from tests.support.outside import HandStarted, give_rounding_secret
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.shared_results import once_per_run
from tests.support.tcp_ports import free_port
from tests.support.waiting import async_wait_until

MEMBERS = 3
VALUES = 2_000_000
WAYS = ("up", "down")
TRAINER = f"""
import numpy as np
from fedjob_client.trainer import Update

class Wandering:
    def __init__(self, context):
        self.num_examples = 10 + 7 * context.index

    def init(self, seed):
        shapes = {{"first": (300, 1000), "second": ({VALUES // 1000} - 300, 1000), "bias": (10,)}}
        return {{name: np.zeros(shape, np.float32) for name, shape in shapes.items()}}

    def train(self, params, config):
        draw = np.random.default_rng(config.seed)
        delta = {{name: (draw.random(old.shape, np.float32) - 0.5 - old) / 10 for name, old in params.items()}}
        return Update(delta=delta, num_examples=self.num_examples)
"""
"""Its update depends on the model, so a wrong download changes the digest too."""
VARIANTS = [(sums, update_type) for update_type in ("lossless", "Int2", "Int4") for sums in ("plain", "masked")]


class Fault(NamedTuple):
    kind: str
    member: int
    way: str
    at_bytes: int
    seconds: float
    """Of an outage."""


@dataclass
class Outcome:
    digests: list
    traffic: list
    """For each member, its bytes by way."""


def faults_of(seed, traffic):
    draw = random.Random(seed)
    kinds = draw.randint(2, 6) * ["reset"]
    kinds += draw.choices(("silent_outage", "refusing_outage"), k=draw.randint(1, 2))
    kinds += draw.choices(("kill_member", "kill_aggregator"), k=draw.randint(1, 2))
    faults = []
    for kind in kinds:
        member = draw.randrange(MEMBERS)
        way = draw.choice(WAYS)
        # The first model is whole, and would attract nearly all faults of a job with few bits.
        skipped = draw.choice((0, 4 * VALUES)) if way == "down" else 0
        at_bytes = skipped + round(draw.uniform(0, 0.9) * (traffic[member][way] - skipped))
        faults.append(Fault(kind, member, way, at_bytes, round(draw.uniform(1, 4), 1)))
    return sorted(faults, key=lambda fault: fault.at_bytes)


class Sites:
    """The members and their links. Each kind of fault is a method."""

    def __init__(self, root, job, certificate):
        self.root, self.job, self.certificate = root, job, certificate
        self.links, self.members, self.happened = [], {}, []
        self.proxies = AsyncExitStack()

    async def open(self, address, faults):
        for _ in range(MEMBERS):
            self.links.append(await self.proxies.enter_async_context(cutting_proxy(f"https://{address}")))
        for fault in faults:
            getattr(self.links[fault.member], fault.way).events.append((fault.at_bytes, partial(self.strike, fault)))
        for index in range(MEMBERS):
            self.start(index)

    async def close(self):
        for member in self.members.values():
            member.kill()
        await self.proxies.aclose()

    def start(self, index):
        state = give_rounding_secret(self.root / f"member-{index}")
        options = ["--trainer", "wandering:Wandering", "--state-dir", str(state), "--server-ca", self.certificate]
        url = self.links[index].url.replace("http:", "https:")
        variables = {"FEDJOB_CLIENT_INDEX": str(index), "PYTHONPATH": str(self.root)}
        self.members[index] = HandStarted(self.root, url, *options, **variables)

    async def strike(self, fault):
        self.happened.append(fault)
        await getattr(self, fault.kind)(fault)

    async def reset(self, _):
        raise ConnectionResetError

    async def silent_outage(self, fault):
        async with self.links[fault.member].gate:
            await asyncio.sleep(fault.seconds)

    async def refusing_outage(self, fault):
        self.links[fault.member].is_down = True
        await asyncio.sleep(fault.seconds)
        self.links[fault.member].is_down = False
        raise ConnectionResetError

    async def kill_member(self, fault):
        self.members[fault.member].kill()
        self.start(fault.member)

    async def kill_aggregator(self, _):
        aggregator = await async_wait_until(lambda: self.job.programs().get("aggregator"), "an aggregator to kill")
        aggregator.kill()


def run(root, sums, update_type, faults=()):
    (root / "wandering.py").write_text(TRAINER, encoding="utf-8")
    document = manifest(
        "links",
        rounds=3,
        model={"name": "own"},
        strategy={"name": "FedAvgM"},
        training={} if update_type == "lossless" else {"updateType": update_type},
        roundPolicy={"minReports": MEMBERS},
        clientGroups=[{"name": "sites", "external": {"minClients": MEMBERS}, "trainer": "wandering:Wandering"}],
        evaluation={"modes": []},
        **({"privacy": {"secureAggregation": {}}} if sums == "masked" else {}),
    )
    address = f"127.0.0.1:{free_port()}"
    certificate = str(make_certificate(root))
    options = ("--listen", address, "--tls-cert", certificate)
    with ExitStack() as stack:
        background = stack.enter_context(closing(Background()))
        job = stack.enter_context(live_run(write_manifest(root, document), root / "run", *options))
        job.wait_until(lambda: "fedjob-client" in job.output, "the hint for members")
        sites = Sites(root, job, certificate)
        stack.callback(lambda: background.run(sites.close()))
        background.run(sites.open(address, faults))
        assert job.finish() == 0, job.output
    assert sorted(sites.happened) == sorted(faults)
    traffic = [{way: getattr(link, way).passed_bytes for way in WAYS} for link in sites.links]
    return Outcome(job.folder.digests(), traffic)


@pytest.mark.matrix
@pytest.mark.slow_except("masked-Int2-3")
@pytest.mark.parametrize(("sums", "update_type", "seed"), [(*VARIANTS[n % len(VARIANTS)], n) for n in range(50)])
def test_resets_outages_and_kills_change_no_digest(tmp_path, tmp_path_factory, sums, update_type, seed):
    undisturbed = partial(run, sums=sums, update_type=update_type)
    expected = once_per_run(tmp_path_factory, f"bad links: {sums}, {update_type}", undisturbed)
    faults = faults_of(seed, expected.traffic)
    print(*faults, sep="\n")  # shown if the test fails

    assert run(tmp_path, sums, update_type, faults).digests == expected.digests
