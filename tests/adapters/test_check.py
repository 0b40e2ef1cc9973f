"""`fedjob check` on folders of images and on a Flower app."""

from contextlib import chdir

from fedjob import Job
from tests.adapters import tiny_bases
from tests.adapters.flower_apps import COUNTING, main_of, write_app
from tests.support.runs import fedjob

MAIN = main_of("note(FedAvg().start(grid, model(), 2))")


def check(folder, target, code=0):
    done = fedjob("check", target, cwd=folder, HF_HUB_OFFLINE="1")
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_folders_of_images_are_compared_and_trained_on(tmp_path):
    tiny_bases.write_base("resnet", tmp_path / "base")
    for seed, site in enumerate(["north", "south"]):
        tiny_bases.write_pictures(tmp_path / site, 90, seed)
    with chdir(tmp_path):
        Job.from_images(["north", "south"], base="./base").to_yaml("job.yaml")
    assert "checks passed: manifest, data, training" in check(tmp_path, "job.yaml")


def test_a_flower_app_is_tried_without_the_end_of_its_server(tmp_path):
    write_app(tmp_path / "app", COUNTING + MAIN)
    assert "checks passed: manifest, training" in check(tmp_path, "app")
    assert not [*tmp_path.rglob("seen.json")]


def test_a_mistake_in_a_flower_client_fails_the_check(tmp_path):
    write_app(tmp_path, COUNTING.replace('"partition-id"', '"misspelt"') + MAIN)
    assert "misspelt" in check(tmp_path, ".", code=1)
