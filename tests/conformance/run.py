"""Run a verifier against glasslog's conformance cases. README.md describes the protocol."""

import argparse
import gzip
import json
import os
import shlex
import subprocess
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from fnmatch import fnmatchcase
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

HERE = Path(__file__).resolve().parent
LEVELS = ["proof", "mirror", "withdrawal"]
FEATURES = ["publishers", "witnesses", "layouts", "packed", "stubs"]
SECONDS_MAX = 120


def read_file(digest):
    with suppress(OSError, EOFError, zlib.error):
        data = gzip.decompress((HERE / "files" / f"{digest}.gz").read_bytes())
        if sha256(data).hexdigest().startswith(digest):
            return data
    raise ValueError(f"files/{digest}.gz is missing or damaged; copy the suite again")


def write_case(case, folder):
    """Write a case's files into a folder, and return the verifier's arguments."""
    for name, digest in case["files"].items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(read_file(digest))
    options = {"policy": folder / "policy", "time": case["time"], **case["options"]}
    if case["procedure"] == "withdrawal":
        options["log"] = folder / "log"
    words = [word for name, value in options.items() for word in (f"--{name}", str(value))]
    return [case["procedure"], str(folder / "input"), *words]


def ask(command, case):
    """Return the verifier's answer, and what else it printed. A crash is never taken for a refusal."""
    with TemporaryDirectory() as folder:
        words = [*command, *write_case(case, Path(folder))]
        try:
            done = subprocess.run(words, input=b"", capture_output=True, timeout=SECONDS_MAX, check=False)
        except subprocess.TimeoutExpired:
            return f"no answer within {SECONDS_MAX} s", ""
    output, errors = (data.decode("utf-8-sig", "replace") for data in (done.stdout, done.stderr))
    if done.returncode:
        return f"exit status {done.returncode}", output + errors
    answer, _, rest = output.partition("\n")
    return answer.strip() or "no answer", rest + errors


def run(options):
    """Run the selected cases, print the failures, and return the exit status."""
    cases = json.loads((HERE / "cases.json").read_text("utf-8"))
    cases = [case for case in cases if any(fnmatchcase(case[field], options.only) for field in ("name", "rule"))]
    if not cases:
        raise ValueError(f"no case has the name or rule {options.only}")
    if options.extract:
        for case in cases:
            print(shlex.join(write_case(case, options.extract / case["name"])))
        return 0
    if not options.command:
        raise ValueError("give the verifier's command after --")

    lines = options.expected_failures.read_text("utf-8-sig").splitlines() if options.expected_failures else []
    patterns = [line.partition("#")[0].strip() for line in lines]
    unused = {pattern for pattern in patterns if pattern and options.only == "*"}
    claimed = {*LEVELS[: LEVELS.index(options.level) + 1], *options.feature}
    counts = dict.fromkeys(["passed", "outside the level", "expected failures", "failed"], 0)
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        for case, answer, details in pool.map(lambda case: (case, *ask(options.command, case)), cases):
            is_claimed = claimed.issuperset(case["needs"])
            listed = {pattern for pattern in patterns if fnmatchcase(case["name"], pattern)}
            expected = case["outcome"] if is_claimed or case["outcome"] == answer == "refused" else "undetermined"
            if answer == expected and not (listed and answer.startswith("verified")):
                counts["passed" if is_claimed else "outside the level"] += 1
            elif listed and answer == "undetermined":
                counts["expected failures"] += 1
                unused -= listed
            else:
                counts["failed"] += 1
                remark = ", which is listed as an expected failure" if listed else ""
                remark += "" if is_claimed else f", which needs {' and '.join(case['needs'])}"
                print(f"FAILED {case['name']} ({case['rule']}){remark}: expected {expected}, got {answer[:80]}")
                print(f"    {case['description']}", *details[-600:].splitlines(), sep="\n    ")
    for pattern in sorted(unused):
        print(f"FAILED: {pattern} matches no expected failure, so remove it from the list")
    print(f"{len(cases)} cases:", ", ".join(f"{count} {what}" for what, count in counts.items()))
    return 1 if counts["failed"] or unused else 0


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--level", choices=LEVELS, default=LEVELS[-1], help="the verifier's level (default: the last)")
    parser.add_argument("--feature", choices=FEATURES, action="append", default=[], help="a feature that it has")
    parser.add_argument("--expected-failures", type=Path, metavar="FILE", help="cases that it does not implement")
    parser.add_argument("--only", default="*", metavar="PATTERN", help="select cases by name, or by rule: VF2.*")
    parser.add_argument("--extract", type=Path, metavar="FOLDER", help="write the cases' files, and run nothing")
    parser.add_argument("command", nargs="*", help="after --, the verifier's command")
    sys.stdout.reconfigure(errors="backslashreplace")
    try:
        return run(parser.parse_args())
    except (OSError, ValueError) as error:
        parser.exit(2, f"error: {error}\n")


if __name__ == "__main__":
    sys.exit(main())
