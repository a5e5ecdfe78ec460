"""Write the lineage of a model as an SBOM, in CycloneDX or SPDX (specs/protocol/formats.md, M15 to M17)."""
