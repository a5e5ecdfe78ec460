"""Commands that examine models, datasets and logs: ``model``, ``dataset``, ``watermark`` and ``log``."""
