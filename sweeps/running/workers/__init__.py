"""Lets several workers share a sweep: who is there, which trial each has, its process and its GPUs.

Workers have only the sweep's folder in common. It may lack file locks, files may be seen late, and the clocks of the
machines may differ.
"""
