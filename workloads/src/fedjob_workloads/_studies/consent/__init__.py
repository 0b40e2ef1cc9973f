"""The figures that a study gets from a site, and the consents that it needs for them.

A *consent* is a field such as ``statistics.allowEventTimes`` in a site's policy. The coordinator's forecast loads this
folder too, so it imports only the protocol, and no NumPy. Start with `sent`.
"""
