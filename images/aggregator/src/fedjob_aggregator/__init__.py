"""The aggregator: stages, verifies and folds updates, commits rounds, serves models. It contains no model code."""

from fedjob_protocol._compat import old_names

old_names.install(__name__)
