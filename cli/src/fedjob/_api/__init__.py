"""The objects that `fedjob` exports."""
