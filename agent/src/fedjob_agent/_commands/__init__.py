"""The command line of ``fedjob-client`` at a site; `_approval` and `_offer` add to it. Start with `program`."""
