"""The options and progress reports that all of these training scripts share. None of them imports glasslog."""

import argparse
import hashlib
import time
from pathlib import Path

import numpy as np
import torch

STEPS, SAVE_EVERY, HANG_AT = 8, 4, 6
VOCABULARY, LENGTH, BATCH = 64, 16, 4


def parse_arguments():
    parser = argparse.ArgumentParser()
    parser.add_argument("--data", required=True, help="a file of 16-bit tokens")
    parser.add_argument("--out", required=True, help="the folder for the checkpoints")
    parser.add_argument("--resume", help="a checkpoint whose training continues")
    parser.add_argument("--init", help="a checkpoint whose weights begin a new training")
    return parser.parse_args()


def read_rows(path):
    return torch.from_numpy(np.fromfile(path, np.uint16).astype(np.int64)).view(-1, LENGTH)


def say(line):
    print(f"\n{line}\n", end="", flush=True)  # noqa: T201  one write, which another rank's output cannot split


def report_step(step):
    """Print the trainer's own step. If the file `hang` exists, stop at one step, so that a test can kill the job."""
    say(f"trainer step {step}")
    if step == HANG_AT and Path("hang").exists():
        say("hanging")
        time.sleep(3600)


def report_weights(*models):
    """Print a digest of the parameters. It avoids `state_dict`, which the recorder could take for a save."""
    digest = hashlib.sha256()
    for model in models:
        for parameter in model.parameters():
            whole = parameter.full_tensor() if hasattr(parameter, "full_tensor") else parameter
            digest.update(whole.detach().numpy().tobytes())
    say(f"final weights {digest.hexdigest()}")


class TinyModel(torch.nn.Module):
    """A language model that returns its loss."""

    def __init__(self):
        super().__init__()
        self.embed = torch.nn.Embedding(VOCABULARY, 16)
        self.up = torch.nn.Linear(16, 32, bias=False)
        self.down = torch.nn.Linear(32, 16, bias=False)
        self.head = torch.nn.Linear(16, VOCABULARY, bias=False)

    def forward(self, rows):
        hidden = self.embed(rows[:, :-1])
        hidden = hidden + self.down(self.up(hidden).relu())
        return torch.nn.functional.cross_entropy(self.head(hidden).flatten(0, 1), rows[:, 1:].flatten())
