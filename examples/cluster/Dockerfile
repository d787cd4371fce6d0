# The image of all nodes, with or without GPUs. In a clone:
#   docker build -f examples/cluster/Dockerfile -t registry.example/minrl:0.1 .
FROM python:3.14-slim

# DeepSpeed, and Triton for vLLM, compile code on their first start; KubeRay asks with wget whether a node is well.
RUN apt-get update && apt-get install -y --no-install-recommends g++ wget && rm -rf /var/lib/apt/lists/*

# NVIDIA's container runtime adds the host's driver. The CUDA libraries come with PyTorch.
ENV NVIDIA_DRIVER_CAPABILITIES=compute,utility

WORKDIR /minrl
COPY . .
RUN pip install --no-cache-dir --constraint constraints-gpu.txt ".[gpu,data,cluster,s3]"

# KubeRay runs `ray start` itself. With this file in the home folder, Ray does not ask for cloud metadata.
# Without a URL, it sends no report. The container may run as any user, so all users get the same home folder.
ENV HOME=/home/minrl RAY_USAGE_STATS_ENABLED=0 RAY_USAGE_STATS_REPORT_URL=none
RUN install -d -m 1777 "$HOME" && echo "{}" > "$HOME/ray_bootstrap_config.yaml"
