"""The ways in which answers leave a process. Those with masks are in `fedjob_client._secure`."""
