"""Run the query in a site's policy, and store its result as a table."""
