"""A Flower app that is interrupted, killed or resumed ends as it does in Flower."""

import signal

import pytest
from safetensors.numpy import load_file

from tests.adapters.flower_apps import COUNTING, assert_as_in_flower, main_of, noted, run_app, write_app
from tests.support.runs import Folder, assert_gone, fedjob, live_run

STAGES = """
class Saving(FedAvgM):
    def configure_train(self, number, arrays, config, grid):
        config["step"] = config.get("step", 1) / 2
        return super().configure_train(number, arrays, config, grid)

    def aggregate_train(self, number, replies):
        result = super().aggregate_train(number, replies)
        note(result)
        return result

def pause(name):
    if once(name):
        subprocess.Popen([sys.executable, "-c", "import time; time.sleep(300)"])
        open("paused", "w").close()
        time.sleep(300)

def central(number, arrays):
    pause(f"pause-{number}")
    note(number, arrays)

@server.main()
def main(grid, context):
    first = FedAvg().start(grid, model(), 2)
    pause("pause-between")
    second = Saving(server_momentum=0.5).start(grid, first.arrays, 4, evaluate_fn=central)
    assert not once("mistake"), "in the ending"
    note(second.arrays["w"], first, second)
"""


def test_stages_survive_signals_crashes_and_mistakes(tmp_path):
    app = write_app(tmp_path / "app", COUNTING + STAGES)
    (app / "crash-2").touch()
    stops = [("between", signal.SIGTERM, 130), ("1", signal.SIGINT, 130), ("3", signal.SIGKILL, -9)]
    for position, (place, number, code) in enumerate(stops):
        (app / f"pause-{place}").touch()
        with live_run(app, app / "run", *(["--resume"] if position else [])) as run:
            run.wait_until((app / "paused").exists, "the pause", 180)
            children = run.children()
            run.signal(number)
            assert run.finish() == code, run.output
            assert_gone(children)
            assert "Traceback" not in run.output
        (app / "paused").unlink()
    assert not (app / "crash-2").exists()
    (app / "mistake").touch()
    assert "AssertionError: in the ending" in run_app(app, "--resume", code=1)
    assert "in the ending" in Folder(app / "run").log("serverapp")
    assert "stage 1 is finished" in run_app(app, "--resume")
    model = load_file(app / "run" / "aggregator" / Folder(app / "run").status().model.path)
    assert model["w"].tolist() == noted(app)[-1][0][1]
    assert Folder(app / "run" / "stage-1").committed() == 2
    assert_as_in_flower(app)

    assert [path.parent.name for path in app.glob("run/flower/*/journal")] == ["stage-2"]
    run_app(app, "--resume")
    assert_as_in_flower(app)
    assert "nodes" in run_app(app, "--resume", "--set", "spec.clientGroups[0].replicas=3", code=2)
    assert fedjob("delete", "run", "--yes", cwd=app).returncode == 0
    assert not (app / "run").exists()


def test_what_evaluate_fn_collected_in_a_finished_stage_is_there_after_a_resume(tmp_path):
    main = main_of(
        "seen = []",
        'FedAvg().start(grid, model(), 2, evaluate_fn=lambda number, arrays: seen.append(arrays["w"]))',
        'assert not once("mistake")',
        "note(*seen)",
    )
    write_app(tmp_path, COUNTING + main)
    (tmp_path / "mistake").touch()
    assert "fedjob resume run" in run_app(tmp_path, code=1)
    assert fedjob("resume", "run", cwd=tmp_path).returncode == 0
    assert_as_in_flower(tmp_path)


def test_a_server_that_is_killed_during_a_training_is_resumed(tmp_path):
    kill = 'os.kill(int(open(f"{HERE}/server").read()), signal.SIGKILL); time.sleep(300)'
    main = main_of(
        'with open("server", "w") as file: file.write(str(os.getpid()))', "note(FedAvg().start(grid, model(), 4))"
    )
    write_app(tmp_path, COUNTING.replace("os._exit(137)", kill) + main)
    (tmp_path / "crash-3").touch()
    assert "the ServerApp was killed by signal 9" in run_app(tmp_path, code=1)
    run_app(tmp_path, "--resume")
    assert_as_in_flower(tmp_path)


def test_resume_continues_an_interrupted_app_from_another_folder(tmp_path):
    app = write_app(tmp_path / "app", COUNTING + STAGES)
    (app / "pause-1").touch()
    with live_run(app, app / "run") as run:
        run.wait_until((app / "paused").exists, "the pause", 180)
        run.signal(signal.SIGINT)
        assert run.finish() == 130, run.output
    done = fedjob("resume", "app/run", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert_as_in_flower(app)


def test_a_run_without_its_server_keeps_its_spec_and_the_state_of_clients(tmp_path):
    write_app(tmp_path, COUNTING + main_of("note(FedAvg().start(grid, model(), 2))"))
    (tmp_path / "crash-2").touch()
    assert "the app runs as a manifest" in run_app(tmp_path, "--set", "spec.strategy.maxExamples=1000000")
    assert Folder(tmp_path / "run").rounds()[-1].metrics == pytest.approx({"count": 4, "w": 4 + 4 / 3})
    assert "code after start does not run" in run_app(tmp_path, "--resume")
    assert not (tmp_path / "seen.json").exists()
