"""The fixture `start` runs tests/run in a checkout whose cargo, pytest and installers only record their calls."""

import os
import re
import shutil
import sys
from dataclasses import dataclass

import pytest

from runner.test_runner import TESTS, run

# A call that matches $FAILS fails, one that matches $WAITS lasts until the run has reported progress,
# and one that matches $HOOKED runs $HOOK.
STAND_IN = r"""#!/usr/bin/env bash
call="${0#"$CHECKOUT/bin/"} $*${STREAM_SIM_SEEDS:+ seeds=$STREAM_SIM_SEEDS}${HANZO_STREAM_BINARY:+ binary=$HANZO_STREAM_BINARY}"
call+=${STREAM_FALLBACKS:+ fallbacks=$STREAM_FALLBACKS}
call=${call//"$CHECKOUT"/}
echo "$call${KAFKA_OPTS:-}${HANZO_STREAM_PROFILE:-}${AWS_REGION:-}" >>"$CHECKOUT/calls"
[[ $call != cargo* ]] || echo "$1 .${PWD#"$CHECKOUT"}" >>"$CHECKOUT/cargo-directories"
status=0
[[ $call != ${FAILS:-} ]] || status=${STATUS:-1}
[[ $call != ${HOOKED:-} ]] || eval "$HOOK" || status=1
if [[ $call == ${WAITS:-} ]]; then
  echo '   Compiling slow v1.0.0 (path)'
  until grep -q 'running: .*Compiling slow' "$CHECKOUT/output" || [ "$SECONDS" -gt 120 ]; do sleep 0.05; done
fi
case $call in
  'cargo metadata'*) printf '{"target_directory":"%s","version":1}\n' "$CHECKOUT/elsewhere" ;;
  'cargo build'*) install -D /dev/null "$CHECKOUT/elsewhere/release/hanzo-stream" ;;
  *--no-run*) ;;
  'cargo test'*)
    for passed in 100 20; do
      echo '     Running unittests'
      [ "$status" -eq 0 ] || printf 'failures:\n    tests::of_%d\n\n' "$passed"
      printf 'test result: ok. %d passed; %d failed; 0 ignored\n' "$passed" "$status"
    done
    ;;
  *--counts=*)
    [ "$status" -eq 5 ] || echo "3 $status" >"${3#--counts=}"
    [ "$status" -ne 1 ] || echo 'suite/test_file.py::test_it[a b]' >"${4#--failed-list=}"
    ;;
esac
exit "$status"
"""


@dataclass
class Run:
    status: int
    lines: list[str]
    calls: list[str]
    cargo_directories: list[str]

    def matching(self, pattern: str) -> list[str]:
        return [call for call in self.calls if re.search(pattern, call)]


@pytest.fixture
def start(tmp_path):
    installers = [path.relative_to(TESTS.parent) for path in (TESTS / "setup").rglob("*") if path.is_file() and os.access(path, os.X_OK)]
    for name in [*installers, "bin/cargo", "tests/python-checks/run", ".tools/python/bin/python", ".tools/smoke/bin/python"]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(STAND_IN)
        (tmp_path / name).chmod(0o755)
    (tmp_path / "tests/lib").mkdir()
    for name in ("run", "lib/cargo_results.py", "setup/lib.sh", "setup/cached-build.sh", "setup/cached-build.toml"):
        shutil.copy(TESTS / name, tmp_path / "tests" / name)
    (tmp_path / "bin/python3").symlink_to(os.path.realpath(sys.executable))
    environment = {"CHECKOUT": str(tmp_path), "PATH": f"{tmp_path}/bin:{os.defpath}", "HANZO_STREAM_BINARY": "", "STREAM_SIM_SEEDS": ""}
    environment["HANZO_STREAM_CACHE"] = str(tmp_path / "cache")

    def start(*arguments: str, **variables: str) -> Run:
        (tmp_path / "calls").write_text("")
        (tmp_path / "cargo-directories").write_text("")
        status, _ = run("sh", "-c", 'tests/run "$@" >output 2>&1', "sh", *arguments, cwd=tmp_path, **environment | variables)
        return Run(status, *((tmp_path / name).read_text().splitlines() for name in ("output", "calls", "cargo-directories")))

    return start
