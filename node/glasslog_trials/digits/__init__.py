"""An example training run on handwritten digits that records every update, without an ML framework."""
