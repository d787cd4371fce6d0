"""Claims files, and the rules that turn differences into verdicts."""
