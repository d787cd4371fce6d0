"""Studies that are built on sweeps: claims, tuning, explanations, rehearsals and new evaluations."""
