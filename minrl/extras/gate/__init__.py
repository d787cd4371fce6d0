"""The gate: tests requirements on a new variant for CI, and stores baselines. docs/reference/gate.md has the rules."""
