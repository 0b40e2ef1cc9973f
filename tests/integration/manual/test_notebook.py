"""The API in a real kernel."""

import re

import psutil
import pytest
from jupyter_client.manager import start_new_async_kernel

import fedjob
from tests.integration.steering import held_job
from tests.support.notebooks import execute_example
from tests.support.runs import environment


@pytest.mark.slow
def test_the_example_goes_from_tables_to_a_report(tmp_path):
    shown = execute_example(tmp_path, without=("torch", "cluster"))
    assert "<table>" in shown["study.survey()"]
    assert "Complete" in shown["run = study.run()"]
    assert re.search("Complete.*<polyline", [*shown.values()][-1])
    assert "ignored" not in shown["run = study.run()"]
    assert "odds_ratio" in shown["report.coefficients"]
    assert "p(yes)" in [*shown.values()][-1]
    assert "Creatinine" in (tmp_path / "readmission.html").read_text()


@pytest.mark.slow
async def test_an_interrupt_of_the_kernel_stops_the_run_and_another_process_resumes_it(tmp_path):
    file = held_job(tmp_path, {"replicas": 2})
    (tmp_path / "hold-2").touch()
    manager, kernel = await start_new_async_kernel(cwd=tmp_path, env=environment(IPYTHONDIR=str(tmp_path)))
    try:
        sent = kernel.execute("import fedjob; fedjob.Job.from_yaml('job.yaml').run('run')")
        while "1/3" not in str((await kernel.get_iopub_msg(timeout=120))["content"]):  # the live output
            pass
        process = psutil.Process(manager.provisioner.pid)
        assert process.children()
        await manager.interrupt_kernel()
        while (reply := await kernel.get_shell_msg(timeout=120))["parent_header"]["msg_id"] != sent:
            pass
        assert (reply["content"]["ename"], process.children()) == ("KeyboardInterrupt", [])
    finally:
        kernel.stop_channels()
        await manager.shutdown_kernel(now=True)
    (tmp_path / "hold-2").unlink()
    run = fedjob.open(tmp_path / "run")
    assert run.state == "Interrupted"
    assert run.resume().digest == fedjob.Job.from_yaml(file).run(tmp_path / "other").digest
