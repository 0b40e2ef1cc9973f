"""Commands that check a job once, without an aggregator, and then exit.

- `fedjob try` calls one client's trainer: `trial` and `trial_steps`, with `first_round` and `groups`. `leaks`, `orders`
  and `pair` test whether clients can share a process, and `script_restart` whether a script survives a restart.
- The command line runs `shares`, `memory_probe` and `own_model` as programs, since it imports no client code.

This folder may import `_program` and everything below it. Start with `trial_steps`.
"""
