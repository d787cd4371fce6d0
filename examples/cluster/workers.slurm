#!/bin/bash
# sbatch workers.slurm SWEEP RUNS_DIR
#SBATCH --array=1-8
#SBATCH --gpus=1
#SBATCH --cpus-per-task=4
#SBATCH --mem=32G               # the dry run shows the host memory of a trial
#SBATCH --time=12:00:00
#SBATCH --signal=USR1@600       # ten minutes for the last step and its checkpoint
srun minrl work "$1" --runs-dir "$2"
