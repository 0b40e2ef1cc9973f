"""Members: clients that were started elsewhere and registered.

Members only connect out, and the aggregator relays the operator's requests to them. So a site opens no port, the
operator never calls an address that a client has sent, and all clients have one API. Start with `registry`; `groups`
says who may register, `relay` holds the requests, and `pulses` notices which members and pods are silent. This folder
may import `_storage`, the other folders below `_writer`, and the protocol.
"""
