#!/usr/bin/env bash
# Runs every example against a broker on localhost, or the one at AMQP_URL and FIREMQ_URL.
# Needs Python 3.15, Node.js 26, Go, Rust, a C compiler, Ruby and micromamba; installs the clients into .cache/ and node_modules folders.
set -euo pipefail
cd "$(dirname "$0")/.."
make --silent examples-deps

run() {
  echo "== $*"
  timeout 30 "$@"
}
for program in hello work_queues publish_subscribe routing topics rpc; do
  run .cache/venv/bin/python "examples/python/$program.py"
  run .cache/python-sdk/bin/python "examples/python-sdk/$program.py"
  run node "examples/javascript/$program.mjs"
  run node "examples/typescript/dist/$program.js"
  run go run "./examples/go/$program"
  run ".cache/cargo/debug/$program"
done
for program in hello work_queues; do
  run ".cache/c/bin/$program"
  LD_LIBRARY_PATH=.cache/c/lib run ruby -Isdk/ruby/lib "examples/ruby/$program.rb"
  LD_LIBRARY_PATH=.cache/c/lib run .cache/dart/bin/dart "examples/dart/$program.dart"
done
run go run ./examples/go/amqp_hello
run go run -C examples/go/amqp10_hello .
run go run ./examples/go/stream_replay
[ -z "${STREAM_URL:-}" ] || run go run -C examples/go/stream_protocol .
