"""A site's part in a job on tables: its rows, their summary, their examples, and the sums of Newton's method."""
