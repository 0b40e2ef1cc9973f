"""Run a site's training pods as Jobs in the namespace of its agent, which the chart ``fedjob-site`` installs.

The agent imports this folder too, so nothing here may import NumPy. Start with `launcher`, and then `starting`
and `isolation`.
"""
