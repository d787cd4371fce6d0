"""Makes a sweep from another one: with another scale, seeds, variants or settings, and as a file to edit."""
