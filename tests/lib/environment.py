"""Keeps the variables of the user's shell out of the tests, and out of every program that they start.

Brokers, clients and JVMs read too many variables to list (`KAFKA_*`, `AWS_*`, `*_FILE`, proxies, `JAVA_TOOL_OPTIONS`), so this lists
those that stay. Add a new option of the tests to `_OPTIONS`.
"""

import os
from fnmatch import fnmatchcase

_OPTIONS = (
    "HANZO_STREAM_BINARY HANZO_STREAM_CACHE HANZO_STREAM_PLANTED TEST_CLIENTS TEST_PORTS UPDATE_ANSWERS UPDATE_DECISIONS UPDATE_SEEN "
    "SOAK_ROUNDS CONTAINER_MIB STORE_FAULT_RATE KGO_TEST_RECORDS CHROMIUM STREAM_CACHED_BUILD STREAM_FALLBACKS PYTEST_* RUST_BACKTRACE"
)
# Where programs are, and what decides whether Cargo and Go reuse what they have compiled.
_TOOLCHAINS = (
    "PATH HOME USER LOGNAME TMPDIR XDG_CACHE_HOME LD_LIBRARY_PATH JAVA_HOME PYTHONHOME PYENV_* ASDF_* MISE_* VOLTA_HOME "
    "CARGO_* RUSTUP_* RUSTC RUSTC_WRAPPER RUSTFLAGS CC CFLAGS AR GOROOT GOPATH GOCACHE GOMODCACHE GOFLAGS GOTOOLCHAIN CGO_*"
)
_DOWNLOADS = "*_proxy *_PROXY SSL_CERT_FILE SSL_CERT_DIR GOPROXY GOSUMDB GONOSUMDB MAVEN_* JAVA_TOOL_OPTIONS"
_FIXED = {"LANG": "C.UTF-8", "PYTHONUNBUFFERED": "1"}

_shell = dict(os.environ)


def isolate() -> None:
    """Replaces the environment of this process."""
    os.environ.clear()
    os.environ.update(_shell_variables(f"{_OPTIONS} {_TOOLCHAINS}") | _FIXED)


def own_variables() -> dict[str, str]:
    """Those that a test has set. Benchmarks and recorders start brokers too, and do not call `isolate`."""
    return dict(os.environ.items() - _shell.items())


def for_downloads() -> dict[str, str]:
    """The environment with the user's proxies and CAs, for a build tool that may have to fetch packages."""
    return os.environ | _shell_variables(_DOWNLOADS)


def _shell_variables(patterns: str) -> dict[str, str]:
    return {name: value for name, value in _shell.items() if any(fnmatchcase(name, pattern) for pattern in patterns.split())}
