"""The process ``fedjob-client``: its routes and running parts."""
