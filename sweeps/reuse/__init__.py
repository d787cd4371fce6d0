"""Takes over finished trials: from archives, from other sweeps, and from earlier releases."""
