"""A job in a federation: its list of sites, their approval and presence, its announcements, and its results."""
