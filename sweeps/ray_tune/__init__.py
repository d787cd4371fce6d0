"""Runs a sweep with Ray Tune. Start with `submission`; `tuner` hands the trials to Tune."""
