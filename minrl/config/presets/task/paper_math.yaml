# NuminaMath-CoT and the benchmarks of arXiv 2504.11343. For the authors' training set and prompt, use authors_math.
defaults: [math, _self_]

params:
  train: data/numina_math
  eval: {math500: data/math500, minerva_math: data/minerva_math, olympiad_bench: data/olympiad_bench}
  processes: 8
data:
  math500: {source: HuggingFaceH4/MATH-500, split: test}
  minerva_math: {source: math-ai/minervamath, split: test}
  olympiad_bench: {source: Hothan/OlympiadBench, split: train}  # its only split
  numina_math:
    source: AI-MO/NuminaMath-CoT
    split: train
    exclude: [math500, minerva_math, olympiad_bench]
    allow_loss: 0.3  # many of its problems are proofs
