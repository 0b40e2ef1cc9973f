"""The agent of a site in a federation: it polls the hub, and starts a member for each job that the site approves."""
