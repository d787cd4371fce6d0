"""Starts several processes for one trial, and sends them commands."""
