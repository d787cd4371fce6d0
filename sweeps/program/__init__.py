"""The command of a custom trainer in a sweep file: its keys, its trials, and the files that it names."""
