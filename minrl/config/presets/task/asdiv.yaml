# The 815 word problems of ASDiv with one operation on numbers below 100, of which 200 are held out.
#
# A response must be one equation, so fine-tune the model first with `model.sft.steps`.
name: asdiv
params:
  file: asdiv.jsonl
