"""Copy a release and its proof to a folder, an S3 bucket or the Hugging Face Hub (``publish --to``)."""
