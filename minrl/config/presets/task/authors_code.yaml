# The training set, prompt and test set (all of MATH) of the code released with arXiv 2504.11343.
defaults: [math, _self_]

params:
  train: data/numina_authors
  eval: {math: data/math}
  instruction: " Let's think step by step and output the final answer within \\boxed{}."
  system: "Please reason step by step, and put your final answer within \\boxed{}."
  processes: 8
data:
  math: {source: EleutherAI/hendrycks_math, split: test}
  numina_authors:
    source: ScaleML-RLHF/numina_math
    split: train
    exclude: [math]
    allow_loss: 0.3  # some of its answers cannot be checked
