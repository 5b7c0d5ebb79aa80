#!/usr/bin/env bash
# usage: rabbitmq-next.sh DIRECTORY SERIES
#
# Installs a RabbitMQ series that conda-forge does not have yet, in the layout of a conda environment.
# The server comes from Debian testing, and Erlang from conda-forge, so it needs no root.
set -euo pipefail
dir=$1 series=$2
if compgen -G "$dir/lib/rabbitmq/plugins/rabbit-$series.*" >/dev/null; then exit; fi

mirror=${DEBIAN_MIRROR:-$(apt-get indextargets --no-release-info | sed -nE 's|^Repo-URI: (.*/debian)/$|\1|p' | tail -1)}
: "${mirror:?apt has no Debian source; set DEBIAN_MIRROR to the URL of a mirror}"
entry=$(curl -fsSL "$mirror/dists/testing/main/binary-all/Packages.xz" | xz -d | sed -n '/^Package: rabbitmq-server$/,/^$/p')
field() { sed -n "s/^$1: //p" <<<"$entry"; }
if [[ $(field Version) != "$series".* ]]; then
	echo "cannot install RabbitMQ $series: Debian testing has $(field Version); set DEBIAN_MIRROR to a snapshot" >&2
	exit 1
fi
erlang=$(field Depends | sed -E 's/.*erlang-base \(>= 1:([0-9]+).*/\1/')

rm -rf "$dir"
micromamba create --quiet --yes --prefix "$dir" --channel conda-forge "erlang=$erlang"
cd "$dir"
curl -fsSL --output server.deb "$mirror/$(field Filename)"
sha256sum --check --quiet <<<"$(field SHA256) server.deb"
dpkg-deb --extract server.deb unpacked
mv unpacked/usr/lib/rabbitmq/lib/rabbitmq_server-* lib/rabbitmq
rm -r server.deb unpacked
