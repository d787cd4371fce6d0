# Llama-3.2-3B-Instruct. Accept its licence on the Hugging Face Hub first.
path: meta-llama/Llama-3.2-3B-Instruct
architecture: llama
