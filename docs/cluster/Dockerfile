# The image of all nodes, from a fresh clone: docker build -f docs/cluster/Dockerfile -t registry.example/minrl:0.1 .
FROM python:3.11-slim

# For GPUs, install ".[gpu,cluster,s3]" below, without TORCH_SPEC and constraints.txt.
# DeepSpeed, and Triton for vLLM, compile code on their first start; KubeRay asks with wget whether a node is well.
RUN apt-get update && apt-get install -y --no-install-recommends g++ wget && rm -rf /var/lib/apt/lists/*

WORKDIR /minrl
COPY . .
ARG TORCH_SPEC=torch==2.13.0
RUN pip install --no-cache-dir "$TORCH_SPEC" \
    && pip install --no-cache-dir --constraint constraints.txt ".[cluster,s3]"
