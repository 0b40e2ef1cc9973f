import pytest

from fedjob_client._baseline import training
from fedjob_client._lifecycle import loader


@pytest.fixture(scope="session", autouse=True)
def _other_tests_are_not_the_trainers_code():
    """A client digests the globals of its trainer's package. For ``tests`` that takes seconds in each training."""
    whole_package = loader.own_modules

    def own_modules(config):
        name = (config.trainer or "").partition(":")[0]
        modules = whole_package(config)
        return [module for module in modules if module.__name__ == name or not module.__name__.startswith("tests.")]

    with pytest.MonkeyPatch.context() as patch:
        for module in (loader, training):
            patch.setattr(module, "own_modules", own_modules)
        yield
