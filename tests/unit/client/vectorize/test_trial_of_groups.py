"""What ``fedjob try`` says about ``training.vectorize``, with a clock that the test sets."""

import os
from types import SimpleNamespace
from unittest import mock

import pytest

from fedjob_client._checks import groups
from tests.support.hosted import a_host_config, initial_model


@pytest.mark.parametrize(
    ("vectorize", "alone", "told"),
    [
        (None, 1.5, "in 1 s together, and in 1.5 s one by one; set spec.training.vectorize: true\n"),
        (None, 1.1, "; the setting would gain little\n"),
        (True, 1.1, "in 1 s together, and in 1.1 s one by one\n"),
        (True, 0.5, "; the setting gains nothing here\n"),
        (None, 2.4, "2 clients in 1 s together, and in 1.6 s one by one; set spec.training.vectorize: true\n"),
        (None, 9, "take more than 2 s; compare some rounds with and without spec.training.vectorize\n"),
    ],
)
def test_it_recommends_the_setting_only_if_it_pays(vectorize, alone, told, monkeypatch, capsys):
    clock = SimpleNamespace(now=0.0, perf_counter=lambda: clock.now)

    def taking(seconds, function):
        def timed(*arguments):
            clock.now += seconds
            return function(*arguments)

        return timed

    monkeypatch.setattr(groups, "time", clock)
    monkeypatch.setattr(groups, "trained", taking(alone / 3, groups.trained))
    monkeypatch.setattr(groups.Group, "train", taking(1, groups.Group.train))
    host = a_host_config(training={"vectorize": vectorize})
    with mock.patch.dict(os.environ):
        groups.tell_gain(host, initial_model(host), None)
    printed = capsys.readouterr().out
    assert printed.endswith(told)
