"""Evaluates a model on a task, alone or compared with another.

`run` drives ``minrl evaluate``, which changes no results of a trial. `evaluated_model` finds the model, and `settings`
chooses the task and the response length. `sampling` samples and grades the responses. `metrics` computes the results,
and `results` writes them. A trial's evaluations are in `during_training`, `final` and `base_model`.
"""
