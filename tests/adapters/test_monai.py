"""MONAI's random transforms and caches, in trainers that are classes and in scripts."""

import importlib
import sys
import uuid
from functools import partial
from pathlib import Path
from unittest import mock

import nibabel
import numpy as np
import pytest
import torch
from monai import data, transforms
from monai.utils import get_seed, set_determinism

from fedjob_client import randomness
from fedjob_client._host.clients import HostedClients
from fedjob_client._program.service import load_job
from fedjob_client._reproducibility import library_seeds
from fedjob_client._reproducibility.library_seeds import prepare_libraries, seed_libraries
from fedjob_client.settings import Settings
from tests.adapters.monai_trainers import SCAN_BYTES, Cached
from tests.support.hosted import ROUNDS, a_host_config, hosted, state_files, trained

SOURCE = Path(__file__).with_name("monai_trainers.py").read_text()
BASE = {"weight": np.zeros((1, 8), np.float32), "bias": np.zeros(1, np.float32)}


@pytest.fixture(autouse=True)
def _own_process(monkeypatch):
    monkeypatch.setattr(library_seeds, "_seeding", None)
    monkeypatch.setattr(randomness, "_marked", set())
    monkeypatch.setattr(randomness, "PRIVACY_LIBRARIES", ("noise_library",))
    yield
    set_determinism(None)


class Project:
    """A user's module, which each start imports anew."""

    def __init__(self, folder, kind, line=""):
        self.name = f"scans_{uuid.uuid4().hex}"
        (folder / f"{self.name}.py").write_text(SOURCE.replace("# DETERMINISM", line))
        importlib.invalidate_caches()
        self.config = a_host_config(f"{self.name}:{kind}", trainerPath=str(folder))

    def start(self, folder=None):
        sys.modules.pop(self.name, None)
        return load_job(self.config.of_client(1), Settings(state_dir=folder))


def update(client, number):
    return client.call(1, partial(trained, BASE, number), step=(number, 0))["weight"]


@pytest.mark.matrix
@pytest.mark.slow
@pytest.mark.parametrize("line", ["", "set_determinism(0)"])
@pytest.mark.parametrize(
    "kind",
    ["InLoader", "Bare", "Global", "MonaiLoader", "Cached", "GlobalPart", "Declared", "Workers"],
)
def test_each_round_has_new_crops_which_neither_a_restart_nor_a_host_changes(tmp_path, kind, line):
    project = Project(tmp_path, kind, line)
    client = project.start()
    expected = [update(client, number) for number in ROUNDS]
    assert len(set(expected)) == len(ROUNDS)
    assert client.keeper.summary().since == (None if kind in ("InLoader", "Bare", "MonaiLoader", "Workers") else 1)
    assert [update(project.start(tmp_path / "restarted"), number) for number in ROUNDS] == expected
    host = HostedClients(project.config, Settings(state_dir=tmp_path / "host"))
    on_host = hosted(lambda: host, BASE)
    assert [on_host[1, number]["weight"] for number in ROUNDS] == expected


@pytest.mark.parametrize("kind", ["Global", "Declared"])
def test_a_repeated_round_has_the_same_crops(tmp_path, kind):
    client = Project(tmp_path, kind).start()
    for number in ROUNDS:
        assert update(client, number) == update(client, number)


@pytest.mark.parametrize("kind", ["InLoader", "Direct", "Replaced"])
def test_a_pipeline_that_each_round_creates_does_not_repeat_the_users_seed(tmp_path, kind):
    project = Project(tmp_path, kind, "set_determinism(0)")
    client = project.start()
    expected = [update(client, number) for number in ROUNDS]
    assert len(set(expected)) == len(ROUNDS)
    assert [update(project.start(tmp_path / "restarted"), number) for number in ROUNDS] == expected


@pytest.mark.parametrize("selected", [ROUNDS, (3, 5)])
@pytest.mark.parametrize("kind", ["Global", "MonaiLoader", "Cached", "Declared", "Lazy"])
def test_transforms_that_the_user_seeds_keep_their_numbers(tmp_path, kind, selected):
    project = Project(tmp_path, kind, "set_determinism(0)")
    client = project.start()
    found = [update(client, number) for number in selected]
    del sys.modules[project.name]
    plain = mock.Mock(
        config=client.config, trainer=getattr(importlib.import_module(project.name), kind)(client.context)
    )
    assert found == [trained(BASE, number, plain)["weight"] for number in selected]


@pytest.mark.parametrize("kind", ["InLoader", "Bare", "Global", "Cached"])
def test_transforms_become_secret_once_a_training_imports_a_privacy_library(tmp_path, kind):
    (tmp_path / "noise_library.py").touch()
    project = Project(tmp_path, kind)

    def with_noise(job):
        importlib.import_module("noise_library")
        return trained(BASE, 1, job)

    updates = []
    for _ in range(2):
        updates.append(project.start().call(1, with_noise, step=(1, 0)))
        del sys.modules["noise_library"]
    assert updates[0] != updates[1]


class FromFiles(Cached):
    def __init__(self, context):
        super().__init__(context)
        steps = [
            transforms.LoadImaged("image", ensure_channel_first=True),
            transforms.Spacingd("image", (1, 1, 0.9)),
            transforms.RandSpatialCropd("image", (2, 2, 2)),
        ]
        files = [{"image": file} for file in sorted(context.data_path().glob("*.nii"))]
        self.scans = data.CacheDataset(files, steps, progress=False)


def test_a_cache_in_the_constructor_is_built_once_and_never_stored(tmp_path):
    for number, scan in enumerate(np.random.default_rng(0).random((4, 32, 32, 32), np.float32)):
        nibabel.save(nibabel.Nifti1Image(scan, np.eye(4)), tmp_path / f"{number}.nii")
    config = a_host_config(FromFiles, data={"path": str(tmp_path)})
    start = partial(load_job, config.of_client(1), Settings(state_dir=tmp_path / "state/alone"))
    client = start()
    cache = client.trainer.scans._cache
    expected = [update(client, number) for number in ROUNDS]
    assert client.trainer.scans._cache is cache
    restarted = start()
    assert update(restarted, 3) == expected[-1]
    scans = restarted.trainer.scans
    assert scans.transform.inverse(scans[0])["image"].shape == (1, 32, 32, 32), "the scans name their transforms"
    host = HostedClients(config, Settings(state_dir=tmp_path / "state/host"))
    assert [update(host, number) for number in ROUNDS] == expected
    assert max(file.stat().st_size for file in state_files(tmp_path / "state")) < SCAN_BYTES / 8


def noise():
    return transforms.RandGaussianNoise(prob=1)


def drawn(transform):
    return transform(torch.zeros(1, 1)).item()


def script(seeds, chosen=None):
    """Return for each round a number from each of a script's transforms."""
    prepare_libraries(7)
    set_determinism(chosen)
    hidden = transforms.Compose([noise()])
    before = [noise(), transforms.Compose([transforms.OneOf([noise()])]), transforms.Lambda(partial(hidden))]
    reseeded = transforms.Compose([noise()])
    earlier = []
    numbers = []
    for seed in seeds:
        seed_libraries(seed)
        inside = [noise(), transforms.Compose([noise()])]
        earlier += inside
        numbers.append([drawn(transform) for transform in (*before, reseeded, *inside)])
        reseeded.set_random_state(len(numbers))
        assert get_seed() == chosen
    return numbers


@pytest.mark.parametrize("chosen", [None, 0])
def test_a_restarted_script_draws_the_same_numbers_in_a_round(chosen):
    first, second = script([1, 2], chosen)
    assert script([2], chosen) == [second]
    assert set(first).isdisjoint(second)


def test_secret_numbers_of_a_script_do_not_repeat():
    assert set(*script([None], 0)).isdisjoint(*script([None], 0))


@pytest.mark.parametrize("seed", [1, None])
def test_the_transforms_of_an_image_and_its_mask_stay_in_step(seed):
    image, mask, other = (transforms.Compose([noise()]).set_random_state(number) for number in (3, 3, 4))
    seed_libraries(seed)
    assert drawn(image) == drawn(mask) != drawn(other)


@pytest.mark.slow
@pytest.mark.parametrize("kind", [data.DataLoader, torch.utils.data.DataLoader])
def test_persistent_workers_of_a_script_do_not_remember_earlier_rounds(kind):
    def numbers(seeds):
        prepare_libraries(7)
        loader = kind(data.Dataset([torch.zeros(1, 1)], noise()), num_workers=1, persistent_workers=True)
        for seed in seeds:
            torch.manual_seed(seed)
            seed_libraries(seed)
            yield [batch.item() for batch in loader]

    first, second = numbers([1, 2])
    assert [*numbers([2])] == [second] != [first]
