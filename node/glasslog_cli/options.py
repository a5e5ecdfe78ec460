"""Option declarations that many commands share."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

JsonFlag = Annotated[bool, typer.Option("--json", help="Print the result as one JSON object.")]
ConfigOption = Annotated[Path, typer.Option("--node", "--config", help="The node's configuration file.")]
