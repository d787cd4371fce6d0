# SmolLM2-135M-Instruct from the Hugging Face Hub.
path: HuggingFaceTB/SmolLM2-135M-Instruct
architecture: llama
