"""Runs a sweep with Ray Tune. Start with `runner`; `tuner` hands the trials to Tune.

Ray Tune gets the jobs from a `Searcher`, and keeps no state. On a cluster, Ray assigns the GPUs.
"""
