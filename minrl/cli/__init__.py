"""The commands. Each imports heavy packages only when it runs, so that help appears at once."""
