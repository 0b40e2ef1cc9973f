"""The steps by which `SiteTable` gets from a job's settings and a file to a client's rows.

`settings` checks ``data.parameters``. `table_reader` reads the file and finds its label. `labels` selects and checks
the rows that have one. `splits` holds some of them out, and divides a file among the clients of a simulation. This
folder may import `reading`, the client's data sets and `cells`. Start with `selected_rows`, the type that the steps
pass on.
"""
