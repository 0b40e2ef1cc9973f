"""The loss of jobs whose updates have few bits. Start with `update_types`."""
