#!/bin/bash
# Runs a sweep as a job array with eight tasks. A separate job merges the tasks' results.
#
#     sbatch deploy/sweep/slurm.sh
#     sbatch --dependency=afterany:JOBID \
#         --wrap "kvsim merge sim-results/runs/shard-*.jsonl --junit sim-results/runs/junit.xml"
#
# A job that timed out or was preempted can be resubmitted and will pick up where it left off (--resume).
#SBATCH --job-name=kvsim-sweep
#SBATCH --array=1-8
#SBATCH --cpus-per-task=16
#SBATCH --mem=16G
#SBATCH --time=02:00:00
#SBATCH --requeue
set -u
shards=8
# The sweep stops before the job's time limit so that the results can be merged.
kvsim sweep scenarios/*.toml --seeds 0..10000 --jobs "$SLURM_CPUS_PER_TASK" --time 110m \
    --shard "$SLURM_ARRAY_TASK_ID/$shards" --results "sim-results/runs/shard-$SLURM_ARRAY_TASK_ID.jsonl" --resume
