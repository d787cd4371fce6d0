"""Implements `make gpu-report`: benchmarks of the trainer on a GPU, in parts that take a minute or two each.

`report` runs the parts in order of importance, each in a separate process that stores its results as JSON. `page`
writes docs/studies/gpu_benchmarks.md from them. No part needs a network. Each part imports only what it needs. If a
package is missing, the part reports it and is skipped. With ``--device cpu --tiny``, all parts run on a CPU, to test
that they work.
"""
