"""The running agent, which polls the hub and starts a member for each approved job. Start with `loop`."""
