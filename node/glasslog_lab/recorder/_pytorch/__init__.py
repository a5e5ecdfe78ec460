"""Observe a PyTorch training run: its models, optimizers, batches, devices and ranks."""
