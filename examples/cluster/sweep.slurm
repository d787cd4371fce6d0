#!/bin/bash
# sbatch sweep.slurm SWEEP RUNS_DIR [options of minrl sweep]
#SBATCH --job-name=minrl
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
#SBATCH --exclusive
#SBATCH --mem=0
#SBATCH --time=08:00:00
#SBATCH --signal=B:USR1@600
#SBATCH --requeue
#SBATCH --open-mode=append

# Activate minrl's environment first. The job has whole nodes, but not their GPUs: add --gpus-per-node=8 or your cluster's
# option.
#
# Ten minutes before its time is up Slurm sends USR1 to this script alone. The sweep then ends its steps, writes
# checkpoints and exits with 138, and the job goes back into the queue, where the same command resumes. If your steps take
# longer, raise the number in --signal, and set `grace` in the sweep file to less than that.
#
# To stop the job, run `scancel JOB`, and submit it again to resume. scancel sends TERM to all processes, and KILL after
# KillWait, by default 30 seconds. Ray is shielded from TERM, so that trials can end their step and write a checkpoint in
# this time. If a step takes longer, use `scancel --batch --signal=TERM JOB`, which waits for checkpoints.
set -u
head="$(hostname):$((20000 + SLURM_JOB_ID % 20000))"
export RAY_AUTH_MODE=token
RAY_AUTH_TOKEN="$(python3 -c 'import secrets; print(secrets.token_hex(32))')"  # srun hands it on to the other nodes
export RAY_AUTH_TOKEN

nodes() {
    (: < "/dev/tcp/${head/://}") 2> /dev/null || { echo 0; return; }  # `ray status` takes many seconds to report that
    ray status --address="$head" 2> /dev/null | grep -c '^ 1 node_'
}
wait_for() {
    until (($(nodes) == $1)); do
        ((SECONDS < 600)) || { echo "after ten minutes there are $(nodes) of $1 nodes" >&2 && exit 1; }
        for each in "${started[@]}"; do
            kill -0 $each 2> /dev/null || { echo "Ray did not start: its error is above" >&2; exit 1; }
        done
        sleep 1
    done
}

shielded=(python3 -P -m minrl.sweeps.ray_tune.clusters.shielded)  # -P: not a module of this folder
ray_start=(python3 -P -m minrl.sweeps.ray_tune.clusters.start)  # `ray start` without requests to other hosts
"${shielded[@]}" "${ray_start[@]}" --head --port="${head#*:}" --include-dashboard=false --block > /dev/null &
started=($!)
wait_for 1
if ((SLURM_NNODES > 1)); then
    others=$((SLURM_NNODES - 1))
    srun --export=ALL --nodes=$others --ntasks=$others --relative=1 \
        "${shielded[@]}" "${ray_start[@]}" --address="$head" --block > /dev/null &
    started=($! "${started[@]}")
fi
wait_for "$SLURM_NNODES"

minrl sweep "$1" --address "$head" --runs-dir "${@:2}" &
sweep=$!
trap 'kill -USR1 $sweep' USR1
trap 'kill -TERM $sweep' TERM  # scancel: the job does not go back into the queue
until wait $sweep; code=$?; ! kill -0 $sweep 2> /dev/null; do :; done  # a signal ends the waiting, not the sweep

for each in "${started[@]}"; do  # the head last: others wait for minutes for one that is gone
    kill -USR2 $each
    wait $each
done
if ((code == 138)); then scontrol requeue "$SLURM_JOB_ID"; fi
exit $code
