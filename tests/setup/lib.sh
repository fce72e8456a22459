# Sourced by the installers beside it. Each tool is installed once for each set of pins, into a cache that all checkouts share.
# .tools/NAME in the checkout links to it.
set -euo pipefail
export LC_ALL=C.UTF-8
setup_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
repository=$(cd "$setup_dir/../.." && pwd)
tools=$repository/.tools
cache=${HANZO_STREAM_CACHE:-${XDG_CACHE_HOME:-${HOME:-/dev/null}/.cache}/hanzo-stream}
mkdir -p "$tools"

say() { printf 'setup: %s\n' "$*"; }

if ! mkdir -p "$cache" 2>/dev/null || [ ! -w "$cache" ]; then
  say "cannot write to $cache: using .tools/cache" >&2
  cache=$tools/cache
  # So that the scripts that this one calls do not say it again.
  export HANZO_STREAM_CACHE=$cache
  mkdir -p "$cache"
fi
cache=$(realpath "$cache")

# open_entry NAME FILE...: sets `home` to the cache entry for the content of these files, and locks it until this script ends.
# The entry's path is part of the key, because what is installed knows its own path.
open_entry() {
  local key
  key=$({ echo "$cache"; uname -m; cat /etc/os-release "${@:2}"; } | sha256sum | cut -c1-16) || exit
  home=$cache/$1-$key
  exec {entry_lock}>"$home.lock"
  flock --nonblock "$entry_lock" || { say "waiting for another run that uses $home" >&2; flock "$entry_lock"; }
}

# is_complete: true if the open entry was installed to the end.
is_complete() { [ -e "$home/.complete" ]; }

# is_installed NAME FILE...: opens the entry and links .tools/NAME to it. If the result is false, `home` is an empty directory.
is_installed() {
  open_entry "$@"
  link "$home" "$tools/$1"
  is_complete && return
  { rm -rf "$home" && mkdir "$home"; } || exit
  return 1
}

# Only called after the installation succeeded.
mark_installed() { touch "$home/.complete"; }

# link TARGET NAME: also replaces a directory, which is what older commits installed there.
link() {
  [ "$(readlink "$2")" != "$1" ] || return 0
  { rm -rf "$2" && ln -s "$1" "$2"; } || exit
}

# Print what an entry depends on besides its pins: a virtual environment on its interpreter, class files on their compiler.
python_identity() { python3 -c 'import sys; print(sys.executable, sys.version)'; }
java_identity() { realpath "$(command -v javac)" "$@"; }

# extend_kafka_classpath DIRECTORY: prints Java's option. The directory comes last, or Kafka's class archive would not fit.
extend_kafka_classpath() { printf -- '-cp "%s:%s"\n' "$(cut -d'"' -f2 "$tools/kafka/classpath")" "$1"; }

# install_node_packages DIRECTORY: what its package-lock.json pins, into home/node_modules.
install_node_packages() {
  cp "$1"/package{,-lock}.json "$home"
  npm ci --prefix "$home" --ignore-scripts --no-audit --no-fund --loglevel=error </dev/null >"$home/npm.log" 2>&1 ||
    { cat "$home/npm.log" >&2; exit 1; }
}
