"""`minrl audit`: finds the formula behind the gradients of any PyTorch trainer. docs/reference/audit.md is the manual.

The modules follow the data:

| Module | Job |
|---|---|
| `model` | a tiny Llama for the trainer to train, and its forward pass |
| `minrl_probe` | runs inside the trainer: gives it prompts and rewards, and records what it does |
| `running` | runs the user's command |
| `recording` | reads the record, and finds each sampled response in the rows that were trained |
| `evidence` | turns gradients into one weight for each token |
| `arrays` | names the axes of those weights: responses, uses and tokens |
| `assumptions`, `checks` | check the sampler and the layers; name what is shown without a formula |
| `formula`, `candidates` | what a formula consists of, its fields, and the weights that each part would give |
| `stages`, `fit` | search for the formulas that give the recorded weights; `stages` has a worked example |
| `expectation` | compares them with a preset or an earlier audit |
| `clues` | describes the weights if there is none, and lists what the run could not see |
| `experiment`, `result` | minrl's settings for the formula, and the answer |
| `run` | calls these in turn |

An audit matches only what it has measured. Its search never sees the expectation, and formulas are compared by their
fields. Each assumption is checked, or listed as not seen.
"""
