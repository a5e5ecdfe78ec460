"""Regenerate ``surface.txt``. With ``--release``, today's names become those of the last release."""

from __future__ import annotations

import argparse

from surface.recording import RECORDING, Recording, list_names, parse_recording


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m surface", description=__doc__)
    parser.add_argument("--release", action="store_true")
    if parser.parse_args().release:
        recording = Recording(list_names(), added=set(), removed=set())
    else:
        recording = parse_recording(RECORDING.read_text()).update(list_names())
    RECORDING.write_text(recording.format())


if __name__ == "__main__":
    main()
