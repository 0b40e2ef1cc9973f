"""The work of ``fedjob-client check`` and ``ledger``, which need no connection."""
