"""Samples without `generate`: a decoder as plain tensor operations, replaceable rows, and one seed per response."""
