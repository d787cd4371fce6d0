"""Implements `make gpu-report`: trials of the GPU scales, next to TRL with vLLM and to vLLM alone.

`cases` has the workloads. `report` runs each side in a process of its own (`run_minrl`, `run_trl`, `run_vllm`), and
`page` writes docs/studies/gpu_benchmarks.md from their results. Nothing needs a network.
"""
