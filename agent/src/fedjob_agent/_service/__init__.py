"""Start a site's agent with its machine, for ``fedjob-client service``.

Start with `systemd`, which writes the unit for Linux. On Windows, a task from `windows` starts the `supervisor`. Both
take the terminal's settings from `variables`.
"""
