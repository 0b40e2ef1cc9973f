"""A site's command ends quietly if the reader of its output has gone."""

import os
import sys
from pathlib import Path
from unittest import mock

import pytest

from fedjob_agent._commands.site_commands import predict
from fedjob_agent._models import prediction


def test_predictions_into_a_closed_pipe_give_no_traceback(monkeypatch, tmp_path: Path):
    file = tmp_path / "new.csv"
    file.write_text("age\n50\n")
    monkeypatch.setattr(prediction, "predictions", lambda *_, **__: ([["row", "prediction"], [1, "yes"]], []))
    reading_end, writing_end = os.pipe()
    os.close(reading_end)
    with os.fdopen(writing_end, "w") as pipe, mock.patch.object(sys, "stdout", pipe), pytest.raises(SystemExit) as end:
        predict("study", file, where=mock.Mock())
    assert end.value.code == 1
