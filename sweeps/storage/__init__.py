"""What machines share of a sweep, in a folder or in object storage."""
