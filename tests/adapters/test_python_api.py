"""Flower apps from Python."""

import pytest

import fedjob
from tests.adapters.flower_apps import COUNTING, assert_as_in_flower, main_of, write_app
from tests.support.waiting import wait_until


def test_an_app_is_stopped_between_its_stages_and_resumed(tmp_path):
    pause = "if once('pause'): time.sleep(300)"
    lines = ("first = FedAvg().start(grid, model(), 2)", pause, "note(FedAvg().start(grid, first.arrays, 1).arrays)")
    app = write_app(tmp_path / "app", COUNTING + main_of(*lines))
    (app / "pause").touch()
    run = fedjob.FlowerApp(app).run(app / "run", wait=False)
    wait_until(lambda: not (app / "pause").exists(), "the pause")
    run.stop()
    with pytest.raises(fedjob.UsageError, match="FlowerApp"):
        fedjob.open(run.dir).resume()
    assert len(run.resume().rounds()) == 1
    assert_as_in_flower(app)
