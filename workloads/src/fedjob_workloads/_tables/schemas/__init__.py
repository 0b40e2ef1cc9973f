"""The figures that several workloads report about tables, and the result of a rehearsal."""
