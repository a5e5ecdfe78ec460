"""Answer many conformance cases in one process. The input is a JSON list with the arguments of each."""

import io
import json
import sys
from contextlib import redirect_stdout

from python_adapter import answer

if __name__ == "__main__":
    answers = []
    for words in json.load(sys.stdin):
        with redirect_stdout(io.StringIO()) as output:
            answer(*words)
        answers.append(output.getvalue())
    json.dump(answers, sys.stdout)
