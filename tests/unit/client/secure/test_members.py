"""Real members with a real aggregator, led by an operator that keeps the protocol or breaks it."""

import math

import numpy as np
import pytest

from fedjob_client._policy.policy import SitePolicy
from fedjob_client._secure.job import check_own_key, site_identity
from fedjob_client._secure.updates import TooLargeError, UpdateSum, fits
from fedjob_client._training.encoding import encode_update
from fedjob_client.errors import SettingsError
from fedjob_protocol._numerics.fixed_point import SUM_LIMIT, fitting
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol._registry.builtin import STRATEGIES, implementation
from fedjob_protocol._tables.csv_columns import hashed
from fedjob_protocol.aggregator_api import SumRule, TrainingReport
from fedjob_protocol.strategies.strategy import MeanStrategy
from tests.support.parties import SECURE, SITES, examples_of, serving, update_of
from tests.support.proxied_study import audit_lines
from tests.unit.aggregator.harness import JOB, MODEL, running

LARGE = {"bias": np.zeros(3), "weight": np.zeros((7, 20_001), np.float32)}
"""Several blocks of the masks, of the norm and of an upload."""
NEEDED = {"FedProx": {"mu": 0.1}}
MEANS = [name for name in STRATEGIES if issubclass(implementation(name), MeanStrategy)]


@pytest.mark.slow_except("FedAvg", "FedAdam", "limited", "clipped")
@pytest.mark.costly
@pytest.mark.parametrize(
    ("model", "settings"),
    [
        *(
            pytest.param(MODEL, {"strategy": {"name": name, "parameters": NEEDED.get(name, {})}}, id=name)
            for name in MEANS
        ),
        pytest.param(MODEL, {"maxWeight": 20_000}, id="limited"),
        pytest.param(LARGE, {"strategy": {"parameters": {"clipNorm": 3}}, "weighting": "Uniform"}, id="clipped"),
    ],
)
async def test_two_rounds_give_the_plain_digests(tmp_path, model, settings):
    settings, examples = {"weighting": "Examples"} | settings, [examples_of(site) for site in SITES]
    async with serving(tmp_path, model=model) as server, running(tmp_path / "plain") as plain:
        await plain.initialise(model)
        for number in (1, 2):
            seeds = [training_seed(seed=0, round_number=number, index=index) for index in range(3)]
            updates = [update_of(site, seed, model) for site, seed in zip(SITES, seeds, strict=True)]
            expected = (await plain.commit(number, updates, examples=examples, **settings))["record"]
            record = await server.commit(number, **settings)
            assert record["digest"] == expected["digest"]
            assert record["judgements"] == [each for each in expected["judgements"] if each["verdict"] != "Clipped"]


async def test_the_aggregator_refuses_robust_strategies_and_plain_updates(tmp_path):
    async with running(tmp_path) as api:
        await api.initialise()
        _, answer, _ = await api.open(1, privacy=SECURE, strategy={"name": "Median"})
        assert "privacy.secureAggregation hides" in answer["detail"]
        await api.open(1, privacy=SECURE)
        assert (await api.upload(1))[1]["code"] == "forbidden"


@pytest.mark.costly
async def test_the_reports_of_stored_inputs_reach_the_record_and_the_audit_log(tmp_path, monkeypatch):
    report = TrainingReport(metrics={"loss": 0.25}, notices=("SecretNoise",))
    monkeypatch.setattr(
        "fedjob_client._tasks.training.train", lambda *_, **__: encode_update(update_of("lake", 1), 9, report)
    )
    async with serving(tmp_path) as server:
        await server.open()
        await server.seeds((await server.train())["roster"])
        monkeypatch.undo()
        for member in server.members:
            await member.restart()
        await server.join()
        record = await server.commit(1, attempt=2)
    assert [("SecretNoise" in each["notices"], each["metrics"]) for each in record["contributors"]] == [(True, {})] * 3
    told = audit_lines(tmp_path / "north")[0]["told"]["reports"]["0"]
    assert (told["notices"], told["metrics"]) == (record["contributors"][0]["notices"], {})


async def test_a_wrong_seed_commits_nothing(tmp_path):
    async with serving(tmp_path) as server:
        await server.open()
        seeds = await server.seeds((await server.train())["roster"])
        view = await server.unmask(seeds | {1: "0" * 64})
        assert (view["state"], (await server.api.base())["round"]) == ("Abandoned", 0)
        assert "the masks do not cancel" in view["failed"][0]["message"]


@pytest.mark.costly
@pytest.mark.parametrize("change", ["rate", "scale", "clipping", "base"])
async def test_a_peer_with_another_task_hides_nobody(tmp_path, change):
    async with serving(tmp_path) as server:
        first = await server.api.base()
        await server.commit(1)
        await server.open(2)
        rule = server.task(2)["sumRule"]
        changes = {
            "rate": {"config": {"learningRate": 1e-30}},
            "scale": {"sumRule": rule | {"scaleBits": 0}},
            "clipping": {"sumRule": rule | {"clipNorm": 1e-30}},
            "base": {"origin": first | {"modelUrl": f"{server.api.url}/v1/models/0"}},
        }
        roster = (await server.train({2: changes[change]}))["roster"]
        assert "party 2 has another job, model, attempt or other settings" in (await server.mask(roster, 0))["message"]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("change", "refusal"),
    [
        ({"data": {"name": "public"}}, "lake have another rule, trainer, data name"),
        ({"data": {"name": "patients", "parameters": {"scale": 0}}}, "lake have another rule, trainer, data name"),
        ({"model": {"name": "own", "parameters": {"frozen": True}}}, "party 2 has another job"),
        ({"privacy": {"secureAggregation": {}, "tls": True}}, "party 2 has another job"),
    ],
)
async def test_a_peer_with_another_job_hides_nobody(tmp_path, change, refusal):
    async with serving(tmp_path, allow=[]) as server:
        await server.members[2].join(2, **change)
        await server.open()
        assert refusal in (await server.mask((await server.train())["roster"], 0))["message"]


@pytest.mark.costly
async def test_an_update_that_was_stored_for_other_data_is_not_used(tmp_path):
    async with serving(tmp_path / "honest", allow=[]) as server:
        expected = (await server.commit(1))["digest"]
    async with serving(tmp_path / "lying", allow=[]) as server:
        await server.join(data={"name": "public"})
        await server.open()
        roster = (await server.train())["roster"]
        assert all([(await server.mask(roster, index))["isMasked"] for index in (1, 2)])
        await server.join()
        assert (await server.commit(1, attempt=2))["digest"] == expected


@pytest.mark.costly
async def test_the_server_cannot_choose_the_seed_of_one_site(tmp_path):
    async with serving(tmp_path / "first", allow=[]) as server:
        expected = (await server.commit(1))["digest"]
        answer = await server.members[0].call("POST", "/v1/steps", server.task(0) | {"round": 2, "seeds": {0: 1}})
        assert "the seeds that follow from the job's" in answer["detail"]
    async with serving(tmp_path / "second", allow=[]) as server:
        server.members.reverse()
        await server.join()
        assert (await server.commit(1))["digest"] == expected


@pytest.mark.costly
async def test_peers_must_have_trained_with_the_same_order_of_columns(tmp_path):
    tables = {site: ("b,a,y" if site == "lake" else "a,b,y") + "\n1,2,0\n3,4,1" * 9 for site in SITES}
    async with serving(tmp_path, allow=[], tables=tables) as server:
        await server.open()
        assert "lake have another rule" in (await server.mask((await server.train())["roster"], 0))["message"]
        ordered, trainings = {2: {"columns": [hashed("a"), hashed("b")]}}, []
        for attempt in (2, 3):
            await server.members[2].restart()
            await server.join()
            await server.open(attempt=attempt)
            await server.seeds((await server.train(ordered))["roster"])
            task = server.task(2) | ordered[2]
            trainings.append((await server.members[2].call("POST", "/v1/steps", task))["trainings"])
        assert trainings == [1, 0]


async def test_a_site_with_a_rule_keeps_no_personal_layers(tmp_path):
    async with serving(tmp_path, allow=[]) as server:
        answer = await server.members[0].join(0, model={"name": "own", "exclude": ["bias"]})
    assert "remove model.exclude" in answer["detail"]


@pytest.mark.costly
async def test_a_new_operator_finishes_the_attempt_of_the_last(tmp_path):
    async with serving(tmp_path) as server:
        await server.open()
        roster = (await server.train())["roster"]
        seeds = await server.seeds(roster)
        server.term = 2
        await server.open()
        assert await server.seeds(roster) == seeds
        assert (await server.unmask(seeds))["record"]["attempt"] == 1


async def test_the_server_cannot_count_one_site_many_times(tmp_path):
    async with serving(tmp_path, allow=[]) as server:
        await server.open()
        member, task = server.members[0], {key: server.task(0)[key] for key in ("jobUid", "origin", "maskedAttempt")}
        assert "a member is one client" in (await member.join(0, hosts=1000))["detail"]
        answer = await member.call("POST", "/v1/steps", task | {"purpose": "Evaluation", "round": 0, "clients": [0, 0]})
        assert "listed twice" in answer["detail"]


@pytest.mark.costly
async def test_a_seal_outlasts_a_restart_another_index_and_further_jobs(tmp_path):
    async with serving(tmp_path) as server:
        await server.open()
        await server.seeds((await server.train())["roster"])
        for member in server.members:
            await member.restart()
        for uid in ("seals", "client-0", *(f"job-{number}" for number in range(2))):
            (tmp_path / SITES[0] / uid / "client-0").mkdir(parents=True, exist_ok=True)
            await server.members[0].join(0, jobUid=uid)
        server.members.reverse()
        await server.join()
        await server.open(attempt=2)
        roster = (await server.train())["roster"]
        assert [(await server.mask(roster, index))["reason"] for index in range(3)] == ["SealBroken"] * 3


async def test_a_party_takes_no_plain_task(tmp_path):
    async with serving(tmp_path, allow=[]) as server:
        await server.open()
        await server.train()
        member, task = server.members[0], server.task(0)
        plain = [
            {key: task[key] for key in ("round", "origin", "config", "seeds", "destination")},
            {"purpose": "Evaluation", "origin": task["origin"]},
            {"purpose": "Survey"},
            {"destination": task["destination"]},
        ]
        for fields in plain:
            answer = await member.call("POST", "/v1/steps", {"jobUid": JOB, "round": 0, "clients": [0]} | fields)
            assert answer["code"] == "forbidden"
        assert "the job has no secure aggregation" in (await member.join(0, privacy=None))["detail"]


async def test_a_job_with_noise_has_no_exact_survey(tmp_path):
    noise = {"differential": {"unit": "Client", "noiseMultiplier": 1, "maxEpsilon": 9}}
    async with serving(tmp_path) as server:
        await server.join(privacy=SECURE | noise)
        task = {"jobUid": JOB, "purpose": "Survey", "round": 0, "clients": [0], "maskedAttempt": 1}
        assert (await server.members[0].call("POST", "/v1/steps?wait=30", task))["code"] == "forbidden"


@pytest.mark.costly
async def test_a_value_that_does_not_fit_fails_its_client_before_the_roster(tmp_path):
    async with serving(tmp_path) as server:
        await server.open(scaleBits=52, weighting="Examples")
        view = await server.train()
    assert (view["state"], len(view["failed"])) == ("Abandoned", 3)
    assert "which secure aggregation cannot hold" in view["failed"][0]["message"]


@pytest.mark.parametrize("sign", [1, -1])
def test_the_largest_value_fits_and_the_next_does_not(sign):
    rule = SumRule(scale_bits=30, weighting="Examples", participants=4)
    most = np.float32(fitting(1 << 16, 4, 30))

    def input_of(value):
        total = UpdateSum("", rule, None)
        delta = {"small": np.ones(2, np.float32), "wide": np.array([0, sign * value], np.float32)}
        total.add(0, encode_update(delta, 1 << 16, TrainingReport()))
        return total.input()

    given = input_of(most)
    assert np.frombuffer(b"".join(given.blocks()), "<i8")[-1] == sign * SUM_LIMIT // 4
    assert fits(given, rule)
    assert not fits(given, rule.model_copy(update={"participants": 5}))
    with pytest.raises(TooLargeError, match="tensor 'wide'"):
        input_of(np.nextafter(most, np.float32(math.inf)))


def test_a_site_notices_a_state_folder_without_its_listed_key(tmp_path):
    keys = {name: site_identity(tmp_path / name).public for name in ("north", "south", "lab")}
    site = SitePolicy.model_validate({"require": {"secureAggregation": {"parties": keys}}})
    site_identity(tmp_path / "other")
    check_own_key(site, tmp_path / "north")
    for folder, found in (("typo", "typo has no key"), ("other", "other has a key that is not among")):
        with pytest.raises(SettingsError, match=found):
            check_own_key(site, tmp_path / folder)
    assert not (tmp_path / "typo").exists()
