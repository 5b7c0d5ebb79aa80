#!/usr/bin/env bash
# Installs FireMQ into the runner's temporary directory, starts it and waits until it is ready.
set -eo pipefail
dir=$RUNNER_TEMP/firemq
FIREMQ_VERSION=$INPUT_VERSION FIREMQ_INSTALL_DIR=$dir sh "$GITHUB_ACTION_PATH/../../install.sh"
echo "$dir" >>"$GITHUB_PATH"

read -ra args <<<"${INPUT_ARGS//$'\n'/ }"
FIREMQ_DATA=$dir/data nohup "$dir/firemq" "${args[@]}" >"$dir/firemq.log" 2>&1 </dev/null &
broker=$!
while [ $SECONDS -lt 120 ] && kill -0 $broker 2>/dev/null; do
	if grep -qsE 'is ready in|Server startup complete' "$dir/firemq.log"; then exit; fi
	sleep 0.1
done
cat "$dir/firemq.log"
echo "FireMQ did not start; see its log above" >&2
exit 1
