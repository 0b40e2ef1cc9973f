"""A member: the client that a site runs for another organisation's job, under its policy and with its audit log."""
