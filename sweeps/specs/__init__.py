"""The main built-in sweeps, the others in side_studies/, and the scripts that any of them name."""
