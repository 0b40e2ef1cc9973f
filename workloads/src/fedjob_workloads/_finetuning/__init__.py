"""Fine-tuning of pretrained models: ``image-classifier``, ``text-classifier`` and ``language-model``.

The *base* is the pretrained model of transformers or timm, from the Hugging Face Hub or a folder. It is *pinned* by its
revision and a digest of its files, which the manifest states, so that all sites load the same weights. Its *processor*,
a tokenizer or an image processor, turns examples into tensors. The trainers are ordinary PyTorch trainers, so these
jobs use the usual strategies, and have no algorithm of their own. The data sets ``images`` and ``texts`` are in
`fedjob_workloads._tables.media`, since custom trainers use them too.

Each file here imports only the protocol, the tables, this workload and the program that loads it. PyTorch is imported
only through ``trainers``. Start with `declaration`.
"""
