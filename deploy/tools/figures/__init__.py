"""Draw the manual's pictures, and take the measurements behind its charts (deploy/tools/pictures.py)."""
