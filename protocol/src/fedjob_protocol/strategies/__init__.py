"""The built-in strategies, which compute the next model from the updates of a round; one file for each paper.

An *update* is the change that a client's training has made to the model. A *strategy* only combines updates, at the
aggregator. FedNova and Scaffold also change what clients send, so they are whole algorithms. Start with
`strategy`, the public base classes, and then read `_fedavg`. These modules do no I/O, and import `algorithms`, the
messages of the aggregator and the folders below those.
"""
