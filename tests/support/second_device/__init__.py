"""A second PyTorch device for machines without a GPU, which fedjob's client takes for CUDA.

The CPU's kernels compute its tensors, but CUDA's rules apply: an operation refuses mixed devices, NumPy cannot read a
tensor, each device has its own random numbers, a forked process cannot continue to use it, and some operations are not
deterministic. It shows nothing about cuDNN, NCCL, rounding, memory limits or speed. It has no sparse tensors, recurrent
layers or process groups.

`device.cpp` is the backend, `driver.cpp` answers for NVIDIA's driver, and `build` compiles both. `runtime` is the twin
of ``torch.cuda``. Start with `startup`, which every process of ``tests/device`` runs.
"""
