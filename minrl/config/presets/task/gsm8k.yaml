# Training and test split of GSM8K, prepared in data/ by `minrl data prepare`.
defaults: [math, _self_]

params:
  train: data/gsm8k_train
  eval: {gsm8k: data/gsm8k_test}
data:
  gsm8k_test: {set: gsm8k, source: openai/gsm8k, split: test}
  gsm8k_train: {set: gsm8k, source: openai/gsm8k, split: train, exclude: [gsm8k_test]}
