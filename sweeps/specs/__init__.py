"""Built-in sweep files, and the scripts that some of them run."""
