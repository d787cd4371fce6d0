# PyTorch in one process.
backend: torch
