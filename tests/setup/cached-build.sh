# Sourced by tests/run and tests/cargo. The cached build is a copy of the sources in the cache, with its own target directory.
# The compiler reuses its earlier work only while the sources keep their path, so every checkout compiles in this one copy.
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

# Every unoptimised build there has these features, so that there is only one. They add the planted bugs, and the tests whose
# dependencies change the broker's crates.
test_features=(--features stream-types/planted,stream-rpc/paused-time,stream-schema/avro-oracle)

# With exactly these packages, Cargo resolves the same features as for the broker, and reuses its crates. The test dependencies of
# other packages may add features, which would compile everything above them again.
optimised_packages=(--package stream-server --package stream-sim --package stream-embedded --package stream-fuzz
  --package stream-log)

# The copy's path while this script holds its lock. A test that runs Cargo reads it too.
export STREAM_CACHED_BUILD=''

# Locks the cached build, and makes its sources equal to this checkout's. Later edits in the checkout do not reach it.
open_cached_build() {
  open_entry build /dev/null
  STREAM_CACHED_BUILD=$home/tree
  mkdir -p "$STREAM_CACHED_BUILD"
  install -D --mode 644 "$setup_dir/cached-build.toml" "$home/.cargo/config.toml"
  limit_cached_build
  "$setup_dir/copy-sources" "$repository" "$STREAM_CACHED_BUILD"
  CARGO_TARGET_DIR=$STREAM_CACHED_BUILD/target "$setup_dir/dependencies" restore
  touch "$home/opened"
}

# Cargo never removes what it no longer needs. Starting again costs our own crates only: the others are restored from their cache entry.
limit_cached_build() {
  local target=$STREAM_CACHED_BUILD/target limit=${TEST_BUILD_MEGABYTES:-35000} size
  [[ $limit =~ ^[0-9]+$ ]] || { say "TEST_BUILD_MEGABYTES must be a number, not '$limit'" >&2; exit 2; }
  [ -d "$target" ] || return 0

  size=$(du --summarize --block-size=1MB "$target" | cut -f1)
  [ "$size" -gt "$limit" ] || return 0
  say "removing the cached build: it has $size MB, and TEST_BUILD_MEGABYTES allows $limit"
  # The fingerprints go first, so that Cargo trusts nothing that an interrupted removal leaves.
  rm -rf "$target"/*/build/*/*/fingerprint "$target"
}

close_cached_build() {
  [ -n "$STREAM_CACHED_BUILD" ] || return 0
  if [ -n "${UPDATE_DOCUMENTS+yes}${UPDATE_TESTDATA+yes}" ]; then copy_updates_back; fi
  CARGO_TARGET_DIR=$STREAM_CACHED_BUILD/target "$setup_dir/dependencies" save
  # Closing the descriptor would not do: background jobs have inherited it.
  flock --unlock "$entry_lock"
  STREAM_CACHED_BUILD=''
}

# Tests that regenerate a file have written it in the copy.
copy_updates_back() {
  local file
  while IFS= read -r -d '' file; do
    if cmp --quiet "$STREAM_CACHED_BUILD/$file" "$repository/$file"; then continue; fi
    if [ "$repository/$file" -nt "$home/opened" ]; then
      say "not updating $file: it was edited during the run" >&2
    else
      say "updating $file"
      cp "$STREAM_CACHED_BUILD/$file" "$repository/$file"
    fi
  done < <(find "$STREAM_CACHED_BUILD" -path "$STREAM_CACHED_BUILD/target" -prune -o -type f -newer "$home/opened" -printf '%P\0')
}

# run_cargo ARGUMENT...: in the cached build while that is open, and otherwise in the checkout.
run_cargo() (
  if [ -n "$STREAM_CACHED_BUILD" ]; then
    cd "$STREAM_CACHED_BUILD" || exit
    export CARGO_INCREMENTAL=1 CARGO_TARGET_DIR=$STREAM_CACHED_BUILD/target STREAM_CHECKOUT=$repository
  fi
  cargo "$@"
)
