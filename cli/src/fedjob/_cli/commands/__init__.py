"""The declarations of all commands, by topic, with their options and help texts.

A command imports its code from `fedjob._cli` only when it runs, so that ``--help`` is fast. Start with `root`.
"""

from fedjob._cli.commands import federation, managing, preparing, results, running

__all__ = ["federation", "managing", "preparing", "results", "running"]
