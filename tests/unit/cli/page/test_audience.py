"""The end of a run waits for the tabs that show it, and for no others."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from fedjob._page.audience import Audience


@pytest.fixture
def audience(monkeypatch):
    monkeypatch.setattr("fedjob._page.audience.PATIENCE_SECONDS", 100)
    return Audience()


def test_without_a_tab_the_end_does_not_wait(audience, monkeypatch):
    audience.expect(100)
    assert not audience.pause("closed", 0)
    audience.leave("closed")
    monkeypatch.setattr("threading.Condition.wait", lambda *_: pytest.fail("it waits"))
    audience.see_end()


def test_the_end_waits_for_each_tab(audience):
    audience.pause("first", 0)
    audience.pause("second", 0)
    with ThreadPoolExecutor() as threads:
        end = threads.submit(audience.see_end)
        for tab in ("first", "second"):
            assert audience.pause(tab, 10)
            assert not end.done()
            audience.leave(tab)
        end.result(timeout=60)


def test_a_tab_that_never_leaves_is_given_up(audience, monkeypatch):
    audience.pause("frozen", 0)
    monkeypatch.setattr("fedjob._page.audience.PATIENCE_SECONDS", 0.01)
    with ThreadPoolExecutor() as threads:
        assert threads.submit(audience.see_end).result(timeout=60) is None
