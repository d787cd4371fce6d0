# Reinforce without groups that are all correct (arXiv 2504.11343).
keep_all_correct: false
