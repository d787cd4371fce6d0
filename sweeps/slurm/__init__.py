"""`minrl submit --slurm`: writes the job script, queues the missing jobs, and requeues them.

Slurm is the scheduler. The login node records a submission, and jobs only follow it.

A job may start hours later, and no failure of MLflow ends it. It names itself to Slurm only by its label, because the
last job of an array has the array's id. A controller that does not answer has rejected nothing.
"""
