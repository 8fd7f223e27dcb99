"""Plans the Compose files below a folder, and counts refusals and warnings by kind: census.py FOLDER REPORT

A file counts if Compose can load it as it is and finds the files of its secrets and configs. Its external objects are created first,
as Compose needs too. Nothing is built or pulled. Fails if fewer than 99 % are accepted. With ROADSTEAD_PREVIEWS=1, each is planned as a preview.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

STACK = "census"
PREVIEW: list[str] = ["--preview", "pr-1"] if os.environ.get("ROADSTEAD_PREVIEWS") else []
MIN_ACCEPTED = 0.99
# The exit code of `ctl stack diff` for a plan that would change something.
DIFFERS = 10


@dataclass
class Outcome:
    """What became of one file."""

    file: str
    invalid: str = ""
    refusal: str = ""
    warnings: list[str] = field(default_factory=list)


def run(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input="value", capture_output=True, text=True, errors="replace", timeout=300, check=False)


def is_compose_file(path: Path) -> bool:
    return path.is_file() and re.search(rb"^services:", path.read_bytes(), re.MULTILINE) is not None


def create_external(model: dict[str, Any]) -> None:
    """What exists already is refused, which does no harm."""
    for kind, before, after in [("network", ["--driver", "overlay"], []), ("volume", ["--node", "n1"], []), ("secret", [], ["-"]), ("config", [], ["-"])]:
        for entry in model.get(f"{kind}s", {}).values():
            if entry.get("external"):
                run("ctl", kind, "create", *before, entry["name"], *after)


def plan(path: Path, folder: Path) -> Outcome:
    outcome = Outcome(str(path.relative_to(folder)))
    loaded = run("docker-compose", "--project-name", STACK, "--file", path, "config", "--format", "json")
    model: dict[str, Any] = json.loads(loaded.stdout) if loaded.returncode == 0 else {}
    files = [entry.get("file", "/") for kind in ["secrets", "configs"] for entry in model.get(kind, {}).values()]
    if not model.get("services") or not all(Path(file).exists() for file in files):
        outcome.invalid = loaded.stderr.strip().rpartition("\n")[2] if loaded.returncode else "no service, or a file is missing"
        return outcome
    create_external(model)
    built = [f'"{name}": {{image: built, build: !reset null}}' for name, service in model["services"].items() if "build" in service]
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as override:
        print(f"services: {{{', '.join(built)}}}", file=override, flush=True)
        planned = run("ctl", "stack", "diff", "--no-resolve-image", *PREVIEW, "-p", STACK, "-f", path, "-f", override.name)
    outcome.warnings = re.findall(r"^warning: (.*)", planned.stderr + planned.stdout, re.MULTILINE)
    if planned.returncode not in (0, DIFFERS):
        outcome.refusal = " ".join(planned.stderr.rpartition("error: ")[2].split()) or f"exit code {planned.returncode}"
    return outcome


def kind_of(message: str) -> str:
    """A message without the names, paths and numbers of its file."""
    general = re.sub(r'"[^"]*"|\S*[/_\d]\S*|\S+\.\w\S*|\b[A-Z]{2,}\b,?', "…", message)
    return re.sub(r"…( …| and … more:?)+", "…", general)[:150]


def count(title: str, by_file: list[list[str]]) -> None:
    print(f"\n{title}: {sum(map(bool, by_file))} files")
    for kind, files in Counter(kind for messages in by_file for kind in set(map(kind_of, messages))).most_common():
        print(f"{files:6}  {kind}")


def main(folder: Path, report: Path) -> bool:
    paths = sorted(filter(is_compose_file, folder.rglob("*.y*ml")))
    with ThreadPoolExecutor(4) as pool:
        outcomes = list(pool.map(lambda path: plan(path, folder), paths))
    report.write_text(json.dumps([asdict(outcome) for outcome in outcomes], indent=1))
    valid = [outcome for outcome in outcomes if not outcome.invalid]
    accepted = [outcome for outcome in valid if not outcome.refusal]
    count("refused", [[outcome.refusal] for outcome in valid if outcome.refusal])
    count("accepted with warnings", [outcome.warnings for outcome in accepted])
    share = len(accepted) / max(len(valid), 1)
    print(f"\n{len(accepted)} of {len(valid)} files are accepted ({share:.1%}); Compose itself cannot use {len(outcomes) - len(valid)} more")
    return share >= MIN_ACCEPTED


if __name__ == "__main__":
    sys.exit(0 if main(Path(sys.argv[1]), Path(sys.argv[2])) else 1)
