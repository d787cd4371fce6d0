"""`minrl submit --slurm`: writes the job script, queues the missing jobs, and requeues them.

Slurm is the scheduler. The login node records a submission, and jobs only follow it.
"""
