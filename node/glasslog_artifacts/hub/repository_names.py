"""Find the Hub repository that a person means by a name or a web address, as in a model card."""

from __future__ import annotations

import os
import re

from glasslog_artifacts.hub.hub_addresses import HUB_WEBSITE, REPOSITORY_NAME

_WEB_ADDRESS = re.compile(r"(?:https?://)?(?:[^/]*@)?(?:www\.)?(?:huggingface|hf)\.co(?::\d+)?/", re.IGNORECASE)
_OTHER_KINDS = frozenset({"datasets", "spaces", "buckets", "kernels", "collections", "papers", "docs", "blog"})
_FILE_PAGES = frozenset({"tree", "blob", "resolve", "raw", "blame", "commit"})


def find_repository(name: str) -> str | None:
    """Return the Hub repository that a card's name or web address of a base model stands for; None for other text."""
    endpoint = os.environ.get("HF_ENDPOINT", HUB_WEBSITE).rstrip("/") + "/"
    prefix = _WEB_ADDRESS.match(name) or re.match(f"hf://|{re.escape(endpoint)}", name, re.IGNORECASE)
    if prefix is None:
        parts = re.sub(r"@[\w./%-]+\Z", "", name).rstrip("/").split("/")
    else:  # a revision, a quantization's tag, a query or a fragment may follow the name
        parts = [part for part in re.split("[@:?#]", name[prefix.end() :])[0].split("/") if part]
    if parts and parts[0].lower() in _OTHER_KINDS and (prefix is not None or parts[2:]):
        return None
    if parts and parts[0].lower() == "models" and (prefix is not None or parts[2:]):
        del parts[0]
    if parts[2:] and parts[1] in _FILE_PAGES and parts[2] not in _FILE_PAGES:
        del parts[1:]  # a page of an old repository that has no owner, such as gpt2/tree/main
    if prefix is None and parts[2:] and parts[2] not in _FILE_PAGES:
        return None  # a path on somebody's machine
    repository = "/".join(parts[:2]).removesuffix(".git")
    return repository if repository.isascii() and REPOSITORY_NAME.fullmatch(repository) else None
