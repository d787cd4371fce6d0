# RLOO: minus the mean of the group's other responses, here with ratio and clipping (arXiv 2402.14740).
baseline: leave_one_out
