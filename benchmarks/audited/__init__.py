"""Runs releases of TRL under the probe of `minrl audit`."""
