# The image of all nodes, with or without GPUs. In a clone:
#   docker build -f examples/cluster/Dockerfile -t registry.example/minrl:0.1 .
FROM python:3.11-slim

# DeepSpeed, and Triton for vLLM, compile code on their first start; KubeRay asks with wget whether a node is well.
RUN apt-get update && apt-get install -y --no-install-recommends g++ wget && rm -rf /var/lib/apt/lists/*

# NVIDIA's container runtime adds the host's driver. The CUDA libraries come with PyTorch.
ENV NVIDIA_DRIVER_CAPABILITIES=compute,utility

# KubeRay runs `ray start` itself. With this file, Ray does not ask for cloud metadata. Without a URL, it sends no report.
RUN echo "{}" > /root/ray_bootstrap_config.yaml
ENV RAY_USAGE_STATS_ENABLED=0 RAY_USAGE_STATS_REPORT_URL=none

WORKDIR /minrl
COPY . .
RUN pip install --no-cache-dir --constraint constraints-gpu.txt ".[gpu,data,cluster,s3]"
