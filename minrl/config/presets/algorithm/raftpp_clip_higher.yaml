# RAFT++ with DAPO's higher upper clip.
sign: positive
clip_ratio_high: 0.28
