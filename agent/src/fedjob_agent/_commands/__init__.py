"""The command line of ``fedjob-client`` at a site. `_approval` and `_offer` have their own commands."""
