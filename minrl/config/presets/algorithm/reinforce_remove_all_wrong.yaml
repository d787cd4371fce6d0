# Reinforce without groups that are all wrong (arXiv 2504.11343).
keep_all_wrong: false
