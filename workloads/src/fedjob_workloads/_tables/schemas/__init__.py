"""The figures that several workloads report about tables."""
