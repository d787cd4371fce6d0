"""`minrl explain`: gives all variants the same responses at one checkpoint, and compares the updates that they make.

`source` finds the checkpoint. `variants` runs each variant's step without training. `batches` turns its losses into
gradients on a `sketch` of the weights. `estimates` compares them, and `run` does all this.
docs/reference/explain.md has the method.
"""
