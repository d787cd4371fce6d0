# `generate` of transformers.
backend: transformers
