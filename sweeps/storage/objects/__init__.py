"""Object storage in place of a shared runs folder: ``s3://bucket/runs``, or any address that fsspec supports.

Start with `storage.py`. Only `sweeps.storage.choice` imports this package.
"""
