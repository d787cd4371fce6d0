# The training set and prompt of the code released with arXiv 2504.11343, and the paper's three benchmarks.
defaults: [math, _self_]

params:
  train: data/numina_authors
  eval: {math500: data/math500, minerva_math: data/minerva_math, olympiad_bench: data/olympiad_bench}
  instruction: " Let's think step by step and output the final answer within \\boxed{}."
  system: "Please reason step by step, and put your final answer within \\boxed{}."
  processes: 8
data:
  math500: {source: HuggingFaceH4/MATH-500, split: test}
  minerva_math: {source: math-ai/minervamath, split: test}
  olympiad_bench: {source: Hothan/OlympiadBench, split: train}  # its only split
  numina_authors:
    source: ScaleML-RLHF/numina_math
    split: train
    exclude: [math500, minerva_math, olympiad_bench]
    allow_loss: 0.3  # some of its answers cannot be checked
