"""The conventions of our processes, and their dealings with the operating system.

Start with `process`: logging, listening and exit codes. `options` declares settings, `lifeline` ends a child with its
parent, `forkserver` starts many programs quickly, and `system` hides the differences between systems. `child` runs a
user's code in a process, and `link` talks to that. This folder may import `config` and the folders below it.
"""
