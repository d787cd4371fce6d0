# NuminaMath-CoT and MATH, with the system message of arXiv 2504.11343. For its code's data and prompt, use authors_code.
defaults: [math, _self_]

params:
  train: data/numina_math
  eval: {math: data/math}
  system: "Please reason step by step, and put your final answer within \\boxed{}."
  processes: 8
data:
  math: {source: EleutherAI/hendrycks_math, split: test}
  numina_math:
    source: AI-MO/NuminaMath-CoT
    split: train
    exclude: [math]
    allow_loss: 0.3  # many of its problems are proofs
