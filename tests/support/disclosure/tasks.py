"""List the tasks of studies, and record those for which a site computes sums."""

import inspect
import pkgutil
from importlib import import_module

from fedjob_workloads import _studies
from fedjob_workloads._studies.rounds.task import Task


def _subclasses(kind):
    for subclass in kind.__subclasses__():
        yield subclass
        yield from _subclasses(subclass)


def _classes():
    """Return all tasks, without those of tests."""
    package = _studies.__name__
    for module in pkgutil.walk_packages(_studies.__path__, f"{package}."):  # the algorithm loads families on demand
        import_module(module.name)
    return {kind for kind in _subclasses(Task) if kind.__module__.startswith(package)}


def all_tasks():
    """Return a name for each task. It is a list, so that two tasks cannot pass under one name."""
    return sorted(kind.__name__ for kind in _classes() if not inspect.isabstract(kind))


def recorded_tasks(monkeypatch):
    """Return a set that gains the name of each task to which a site contributes."""
    names = set()

    def recording(contribute):
        def record(task, *arguments, **named):
            names.add(type(task).__name__)
            return contribute(task, *arguments, **named)

        return record

    for kind in _classes():
        if "contribute" in vars(kind):
            monkeypatch.setattr(kind, "contribute", recording(kind.contribute))
    return names
