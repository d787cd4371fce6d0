#!/bin/bash
# sbatch workers.slurm SWEEP RUNS_DIR [options of minrl work]
#SBATCH --array=1-8
#SBATCH --gpus=1
#SBATCH --cpus-per-task=4
#SBATCH --mem=32G               # --dry-run --details shows the host memory of a trial
#SBATCH --time=12:00:00
#SBATCH --signal=B:USR1@600     # ten minutes for the last step and its checkpoint
#SBATCH --requeue
#SBATCH --open-mode=append

# `minrl submit SWEEP --slurm` needs no script. Use this one if your jobs must first load modules or enter a container.
# Activate minrl's environment before `sbatch`, or here.
exec python3 -P -m minrl.sweeps.slurm.job work "$1" --runs-dir "${@:2}"
