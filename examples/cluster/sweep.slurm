#!/bin/bash
# sbatch sweep.slurm SWEEP RUNS_DIR [options of minrl sweep]
#SBATCH --job-name=minrl
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
#SBATCH --exclusive
#SBATCH --mem=0
#SBATCH --time=08:00:00
#SBATCH --signal=B:USR1@600     # ten minutes for the last steps and their checkpoints
#SBATCH --requeue
#SBATCH --open-mode=append

# `minrl submit SWEEP --slurm` needs no script. This one starts Ray on whole nodes, and runs as many trials as fit.
# Activate minrl's environment before `sbatch`, or here. If --exclusive gives your jobs no GPUs, add --gpus-per-node=8.
exec python3 -P -m minrl.sweeps.slurm.job sweep "$1" --runs-dir "${@:2}"
