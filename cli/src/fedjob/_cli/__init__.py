"""The output of commands, by topic."""
