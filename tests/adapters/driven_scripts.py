"""Run a script's function in this process, with the real loop of `script.rounds` and a list of steps as its client."""

import gc
import os
from contextlib import ExitStack, closing, suppress

import numpy as np
import pytest

from fedjob_client._instrumentation.step_meter import StepMeter
from fedjob_client._reproducibility import library_seeds
from fedjob_client._scripts.messages import Initialize, Launch, Plan, SavePretrained, StepRequest, tensor_file
from fedjob_client._scripts.step_pipe import open_step_pipe, read_steps
from fedjob_client.script import _context, _session
from fedjob_client.trainer import ClientContext
from fedjob_protocol._numerics.packed_arrays import decode_packed
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol.config import DataConfig, Device, ModelConfig


class Killed(BaseException):
    """Ends a script after its last step."""


class OneClientJob:
    """A job whose global model is its one client's. It outlasts the runs of the script, as a job outlasts a kill."""

    def __init__(self, *, share=1.0, origin=None, is_private=False, packs=True, tensor_folder=None, **training):
        self._packs = packs
        self.share = share
        """The client's weight in the mean. Below 1, it has a partner that never moves."""
        self.training = training
        self.models = {0: origin} if origin else {}
        self._facts = {"has_origin": bool(origin), "is_private": is_private, "tensor_folder": tensor_folder}
        self.kept = {0: {}}
        self.results = {}
        self.evaluations = {}
        self.plan = Plan()
        self.meters = {}
        """The last figures of progress in each round."""

    def until(self, last_round, training=None):
        """Tell the script the job's length."""
        self.plan = Plan(last_round=last_round, training=training)
        return self

    def run(self, script, steps):
        """Start the script, and go through steps such as ``"t1 e1"``: train round 1, and evaluate its model.

        With ``"s2"``, the client is left out of round 2, in which the model stays as it is. ``"x2"`` exports
        its model to the folder ``exported``.
        """
        client = ClientContext(
            index=1,
            name="sites-1",
            group="sites",
            seed=0,
            model=ModelConfig(name="own"),
            data=DataConfig(name="own"),
            device=Device.CPU,
            known_clients=2,
        )
        self._step_pipe, writer = open_step_pipe()
        launch = Launch(context=client, folders=(), client_pid=os.getppid(), step_pipe=writer, **self._facts)
        link = _Link(self._requests(steps.split()))
        job_rounds = _session.job_rounds
        with pytest.MonkeyPatch.context() as patch, ExitStack() as stack, suppress(Killed):
            stack.callback(os.close, self._step_pipe)
            stack.callback(os.close, writer)
            gc.freeze()  # each step searches all objects, most of which belong to imported modules
            stack.callback(gc.unfreeze)
            # A loop that an error has left in a round still has hooks on all optimizers.
            patch.setattr(_session, "job_rounds", lambda *given: stack.enter_context(closing(job_rounds(*given))))
            for name, value in launch.variables().items():
                patch.setenv(name, value)
            patch.setattr(_context, "launch", _context.launch.__wrapped__)
            patch.setattr(_session, "launch", _context.launch)
            patch.setattr(_session, "link", lambda: link)
            patch.setattr(library_seeds, "_seeding", None)
            script()
            pytest.fail("the script has ended by itself")
        return self

    def _requests(self, steps):
        self.ready = yield None
        self.models.setdefault(0, (yield Initialize()))
        description = self.ready.model.description
        self._reference = self.models[0] if description and description.is_reference else None
        for step in steps:
            number = int(step[1:])
            if step.startswith("s"):
                self.models[number], self.kept[number] = self.models[number - 1], self.kept[number - 1]
                continue
            if step.startswith("x"):
                yield SavePretrained(params=self.models[number], folder="exported")
                continue
            if step.startswith("e"):
                self.evaluations[number] = yield self._request(number, number, None)
                continue
            result = yield self._request(number, number - 1, {"round": number, "seed": 100 * number, **self.training})
            self.results[number] = result
            self.kept[number] = result.kept
            self.meters[number] = StepMeter()
            read_steps(self._step_pipe, self.meters[number])
            start = self.models[number - 1]
            self.models[number] = {
                name: start[name] + self.share * change for name, change in result.change.delta.items()
            }
        raise Killed

    def _request(self, number, base, training):
        params = {name: array.copy() for name, array in self.models[base].items()}
        if self._packs and all(array.dtype == np.float32 for array in params.values()):
            params, _ = decode_packed(encode(params))  # as a client downloads it
        reference, self._reference = self._reference, None
        kept = dict(self.kept[base])
        files = frozenset(map(tensor_file, kept.values()))
        return StepRequest(
            round=number,
            params=params,
            training=training,
            plan=self.plan,
            kept=kept,
            tensor_files=files,
            reference=reference,
        )

    def outcome(self):
        """Return all models, bit by bit, and the metrics of the trainings."""
        models = [{name: array.tobytes() for name, array in model.items()} for model in self.models.values()]
        return models, [result.metrics for result in self.results.values()]


class _Link:
    has_loop = False

    def __init__(self, requests):
        self._requests = requests
        self._answer = next(requests)

    def send(self, answer):
        self._answer = answer

    def receive(self):
        return self._requests.send(self._answer)

    def fail(self, error):
        raise error


def assert_restarts_change_nothing(script, **training):
    """Compare three rounds with the same after restarts, repetitions and evaluations; return the disturbed job."""
    calm = OneClientJob(**training).run(script, "t1 t2 t3")
    disturbed = OneClientJob(**training).run(script, "e0 t1 t1 t2").run(script, "t2 e2 t3 t3 e3")
    assert disturbed.outcome() == calm.outcome()
    models, _ = calm.outcome()
    assert models[2] != models[3]
    OneClientJob(share=0.5, **training).run(script, "t1 t2 e2")  # only with a partner could it lose the global model
    return disturbed
