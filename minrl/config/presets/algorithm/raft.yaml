# RAFT: fine-tuning on correct responses (arXiv 2304.06767).
sign: positive
ratio: none
clip_ratio_low: null
clip_ratio_high: null
