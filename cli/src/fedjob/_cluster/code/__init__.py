"""Send a trainer's files to a cluster: `packing` decides, `selection` finds the files, `config_map` stores them."""
