"""Tables of runs: final levels, benchmarks, late means, the spread between seeds, and views of a comparison."""
