"""The folders and processes of this machine."""
