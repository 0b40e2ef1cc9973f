"""The operator, and the decision core that it shares with ``fedjob run``."""

from fedjob_protocol._compat import old_names

old_names.install(__name__)
