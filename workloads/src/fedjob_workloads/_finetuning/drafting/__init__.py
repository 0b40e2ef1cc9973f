"""The manifest that ``fedjob init --base`` writes. Only the part ``draft`` calls this folder.

The *examples* are the sites' images or texts. `pinning` fixes the version of the base, and derives the settings that
follow from it. `files` adds the examples on this machine, and `catalogue` those that a federation's sites offer. Start
with `files`. This folder may import the command line, but not PyTorch.
"""
