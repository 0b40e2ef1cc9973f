"""The process ``fedjob-client``: its command line, routes and running parts."""
