"""Tasks from other packages, with their own problems and scores, isolated from the trainer.

Their code may do anything with a response, so scoring runs in processes with limits. Problems are also made in separate
processes, where the hash seed is fixed, because it changes the order of sets.
"""

# For processes that make or score problems. Otherwise the order of sets of texts would differ between processes, and
# sums over several threads between machines.
DETERMINISTIC_ENV = {"PYTHONHASHSEED": "0", "OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
