"""Reads, cleans and checks datasets, and orders their problems."""
