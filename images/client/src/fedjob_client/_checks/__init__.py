"""Commands that check a job once, without an aggregator, and then exit.

- `fedjob try` calls one client's trainer: `trial` and `trial_steps`, with `first_round` and `groups`. `leaks`, `orders`
  and `pair` test whether clients can share a process, and `script_restart` whether a script survives a restart.
- `fedjob survey` and `fedjob init` read all tables in one process: `rehearsal` and `proposals`.
- `fedjob-client check` tells a site's owner what a job would send and spend: `member`, `channels` and `spending`.
- The command line runs `shares`, `memory_probe`, `own_model` and `texts` as programs, since it imports no client code.

This folder may import `_program` and everything below it. Start with `trial_steps`.
"""
