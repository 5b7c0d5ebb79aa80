#!/bin/sh
# Prints a plain manifest from the chart: generate.sh firemq|cluster
set -eu
here=$(dirname "$0")
manifest=$(helm template firemq "$here/../helm" --values "$here/values/$1.yaml")
echo '# Generated from deploy/helm by "make manifests". docs/kubernetes.md names the image and the Secret that it needs.'
# Helm's versions differ in their blank lines.
printf '%s\n' "$manifest" | sed -e 1d -e '/^# Source: /d' -e '/^$/d'
