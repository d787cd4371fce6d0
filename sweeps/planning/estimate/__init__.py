"""Estimates what a sweep needs: memory, disk, time and shares of GPUs."""
