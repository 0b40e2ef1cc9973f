"""The Python API, the command line and the page of a job."""
