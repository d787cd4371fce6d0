# Reinforce-Rej: Reinforce on groups with both correct and wrong responses (arXiv 2504.11343).
keep_all_correct: false
keep_all_wrong: false
