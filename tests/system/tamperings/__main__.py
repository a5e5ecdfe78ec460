"""``PYTHONPATH=tests python -m system.tamperings``: write ``specs/reference/tamperings.md`` from the table."""

from __future__ import annotations

from system.tamperings.page import PAGE, render

if __name__ == "__main__":
    PAGE.write_text(render())
