"""Evaluates a model on a task, alone or compared with another.

`subject` finds the model. `settings` chooses the task and the response length. `sampling` samples and checks the
responses. `measures` calculates the results, and `results` writes them, after `place` has checked that
this is possible. Nothing here changes the results of a trial.
"""
