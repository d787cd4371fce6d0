# RAFT++ without clipping.
sign: positive
clip_ratio_low: null
clip_ratio_high: null
