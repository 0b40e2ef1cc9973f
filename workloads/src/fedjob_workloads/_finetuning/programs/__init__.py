"""Programs that the command line starts as processes, since it imports neither the client nor PyTorch itself.

They may import the client and this workload's trainers. Start with `base`, which pins a pretrained model for
``fedjob init``; `export` writes the fine-tuned model for ``fedjob model pull``.
"""
