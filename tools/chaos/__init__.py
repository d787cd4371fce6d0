"""`make chaos`: runs are disturbed at random moments, and the same command must end with the same numbers."""
