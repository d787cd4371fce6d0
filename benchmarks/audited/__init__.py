"""Runs TRL under the probe of `minrl audit`."""
