"""Export a model's lineage as an SVG drawing or as PROV-JSON."""
