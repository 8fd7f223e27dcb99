#!/usr/bin/env python3
"""Compares how we and Docker Compose read the Compose files below some folders.

    cargo build --workspace --example compose_config
    tests/clients/compose_config.py FOLDER...
    tests/clients/compose_config.py --record ctl/compose/tests/projects

COMPOSE names Docker Compose (default: the one that `make clients` installs). Only `config` is run, which needs no daemon.
Fails if a model differs, or if Compose reads a file that we refuse. --record writes what Compose prints for each
project to its expected.json, for the tests of ctl/compose.
"""
import argparse
import collections
import json
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COMPOSE = os.environ.get("COMPOSE", ROOT / "target/clients/bin/docker-compose")
OURS = ROOT / "target/debug/examples/compose_config"
# The same as in ctl/compose/tests/compose_files/main.rs.
ENVIRONMENT = {"HOME": "/nonexistent", "FROM_SHELL": "shell", "EMPTY": ""}
# Compose would fetch these.
REMOTE = re.compile(r"^\s*(-|-?\s*path:|file:)\s*[\"']?(oci://|git@|git://|ssh://|github\.com/|https?://\S*\.git)", re.M)


def run(command, folder):
    """The model, or None and the last line of the error."""
    done = subprocess.run(command, cwd=folder, env=ENVIRONMENT, stdin=subprocess.DEVNULL, capture_output=True, timeout=120)
    if done.returncode not in (0, 1, 14, 15):
        return None, f"crashed with {done.returncode}"
    if done.returncode:
        return None, done.stderr.decode(errors="replace").strip().split("\n")[-1]
    return json.loads(done.stdout), ""


def theirs(folder, files):
    model, error = run([COMPOSE, *(f"--file={file}" for file in files), "config", "--format", "json"], folder)
    return json.loads(json.dumps(model).replace("$$", "$")), error


def ours(folder, files):
    model, error = run([OURS, *files], folder)
    for service in (model or {}).get("services", {}).values():
        for key in [key for key in service if key.startswith("x-")]:
            del service[key]
    return model, error


def differences(a, b, path=""):
    if isinstance(a, dict) and isinstance(b, dict):
        for key in sorted(a.keys() | b.keys()):
            yield from differences(a.get(key, "(absent)"), b.get(key, "(absent)"), f"{path}.{key}")
    elif isinstance(a, list) and isinstance(b, list) and len(a) == len(b):
        for index, (first, second) in enumerate(zip(a, b)):
            yield from differences(first, second, f"{path}.{index}")
    elif a != b:
        yield f"{path}: Compose {json.dumps(a)[:200]}, we {json.dumps(b)[:200]}"


def cases(folders):
    """Each file alone, and the default files of a folder that has an override file."""
    for file in sorted(file for folder in folders for file in folder.resolve().rglob("*.y*ml") if file.is_file()):
        text = file.read_text(errors="replace")
        if re.search(r"^\W?(services|include):", text, re.M) and not REMOTE.search(text):
            yield file.parent, [] if "compose.override." in file.name else [file.name]


def compare(folders):
    counts = collections.Counter()
    for folder, files in cases(folders):
        (expected, their_error), (found, our_error) = theirs(folder, files), ours(folder, files)
        if our_error.startswith("crashed") or (expected and not found):
            verdict, details = "only we refuse", [our_error]
        elif not expected:
            verdict, details = ("only Compose refuses", [their_error]) if found else ("both refuse", [])
        else:
            details = list(differences(expected, found))
            verdict = "different" if details else "equal"
        counts[verdict] += 1
        if details:
            print(f"{verdict}: {folder.joinpath(*files)}", *details[:5], sep="\n    ", flush=True)
    print(", ".join(f"{count} {verdict}" for verdict, count in counts.most_common()))
    return counts["equal"] > 0 and not counts["different"] and not counts["only we refuse"]


def record(folders):
    for project in sorted(project for folder in folders for project in folder.resolve().iterdir()):
        model, error = theirs(project, [])
        if not model:
            sys.exit(f"{project}: {error}")
        text = json.dumps(model, indent=1, sort_keys=True, ensure_ascii=False)
        (project / "expected.json").write_text(text.replace(str(project), "/PROJECT") + "\n")
    return True


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--record", action="store_true")
    parser.add_argument("folders", nargs="+", type=Path, metavar="FOLDER")
    arguments = parser.parse_args()
    sys.exit(0 if (record if arguments.record else compare)(arguments.folders) else 1)
