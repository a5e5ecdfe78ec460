"""Download models and datasets from the Hugging Face Hub, and read the cache of the Hub's client."""
