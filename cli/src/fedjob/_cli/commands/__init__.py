"""Declarations of the commands, by topic. Each imports its code when it runs, so that ``--help`` is fast."""

from fedjob._cli.commands import federation, managing, preparing, results, running

__all__ = ["federation", "managing", "preparing", "results", "running"]
