"""Plans the next step for undecided claims: how many seeds, their cost, and the commands."""
