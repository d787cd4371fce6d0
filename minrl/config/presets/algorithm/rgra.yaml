# RGRA: GRPO without importance ratio and clipping (arXiv 2603.18756).
defaults: [grpo, _self_]
ratio: none
clip_ratio_low: null
clip_ratio_high: null
