"""Option declarations that many commands share."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

JsonFlag = Annotated[bool, typer.Option("--json", help="Print the result as one JSON object.")]
# A command with both of these gets one ``--node`` in their place (command.py).
OptionalConfig = Annotated[Path | None, typer.Option("--config", help="The node's configuration file.")]
UrlOption = Annotated[str | None, typer.Option("--url", help="The node's address.")]
TokenOption = Annotated[Path | None, typer.Option(help="The file with the node's token, if --node is an address.")]
ConfigOption = Annotated[Path, typer.Option("--node", "--config", help="The node's configuration file.")]
