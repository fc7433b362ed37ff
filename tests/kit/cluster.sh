# Sourced by the shell scripts. Provides the binary in $starling, a temporary $folder, and a cluster
# that is stopped when the script exits.

readonly starling=${STARLING:-target/release/starling}
folder=$(mktemp -d)
up=

stop_cluster() {
  if [[ -n $up ]]; then kill -INT "$up" 2>/dev/null || true; wait "$up" || true; fi
  rm -rf "$folder"
}
trap stop_cluster EXIT

# start_cluster PORT [FLAG...]: returns when the nodes are ready; their data is in $folder/data.
start_cluster() {
  "$starling" up --data "$folder/data" --port "$@" >"$folder/up.log" &
  up=$!
  for _ in $(seq 1500); do
    if grep -qs '^ready' "$folder/up.log"; then return; fi
    kill -0 "$up" 2>/dev/null || break
    sleep 0.02
  done
  echo "FAILED: the cluster did not start"
  return 1
}
