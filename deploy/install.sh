#!/bin/sh
# Makes this host an agent or a coordinator of a Slipway cluster, according to the token.
# --uninstall removes the agent. A coordinator serves this script with @...@ filled in, and
# `slipway agent token create` prints the line that fetches, checks and runs it:
#
#   (echo token=TOKEN; cat install.sh) | sh -s -- URL HOST:PORT [FLAGS]
#   sh -s -- --uninstall
#
# FLAGS are those of `slipway agent join` or `slipway coordinator install`.
#
# It may be run again: what is done already is left as it is. A host that the cluster does
# not let in keeps the program that it has.
set -eu

platform=@PLATFORM@
version=@VERSION@
sha256=@SHA256@ # of the program; the line vouches for this script, and so for it
others="@OTHERS@" # PLATFORM=SHA256 of the binaries that `slipway agent upgrade --binary` has supplied
program=/usr/local/bin/slipway
unit=/etc/systemd/system/slipway-agent.service
data=/var/lib/slipway/agent
packaged=/usr/bin/slipway
packaged_unit=/usr/lib/systemd/system/slipway-agent.service
engine_unit=/etc/systemd/system/docker.service.d/slipway-network.conf
messages=1   # the file descriptor of say
action=start # restart once the program, the unit or the network setting has changed

say() { echo "slipway: $*" >&"$messages"; }
die() { echo "slipway: $*" >&2; exit 1; }
has() { command -v "$1" >/dev/null 2>&1; }
systemd() { [ -d /run/systemd/system ] && has systemctl; }
sum() { sha256sum "$1" | cut -c1-64; }

# fetch URL FILE. Nobody's certificate is looked at: the hash of what comes is.
# A proxy often cannot reach the coordinators, so the second try is without it.
fetch() (
	download "$@" 2>/dev/null && return
	unset http_proxy https_proxy HTTPS_PROXY all_proxy ALL_PROXY
	download "$@"
)

download() (
	if has curl; then
		curl -fsSkg --connect-timeout 10 -o "$2" "$1"
	elif has wget; then
		wget -q --no-check-certificate -O "$2" "$1"
	else
		die "cannot download the binary: install curl or wget"
	fi
)

here() {
	case "$(uname -m)" in
	x86_64) arch=amd64 ;;
	aarch64) arch=arm64 ;;
	*) arch=$(uname -m) ;;
	esac
	echo "$(uname -s | tr A-Z a-z)/$arch"
}

# select_program sets $sha256 to that of this host's binary: the cluster's for its platform, or else an installed one of the same version.
select_program() {
	[ "$(here)" != "$platform" ] || return 0
	for other in $others; do
		if [ "${other%=*}" = "$(here)" ]; then
			sha256=${other#*=}
			return
		fi
	done
	installed=$program
	[ -e "$installed" ] || installed=$packaged
	if "$installed" version 2>/dev/null | grep -qF " $version ("; then
		sha256=$(sum "$installed")
		return
	fi
	die "this host is $(here), and the cluster has no binary for it: install slipway $version here and run this line again," \
		"or give the cluster one with: slipway agent upgrade --binary FILE"
}

# get_program URL: $new is the program, beside its place or there already.
get_program() {
	if [ ! -e "$program" ] && [ -f "$packaged" ] && [ "$(sum "$packaged")" = "$sha256" ]; then
		program=$packaged # a copy would hide the package's upgrades
	fi
	if [ -f "$program" ] && [ "$(sum "$program")" = "$sha256" ]; then
		new=$program
		say "$program is $version already"
		return
	fi
	mkdir -p "${program%/*}"
	new=$program.$$
	trap 'rm -f "$new"' EXIT
	trap 'exit 1' HUP INT TERM # not every shell comes by EXIT then
	fetch "$1/program/$sha256" "$new" || die "cannot download the binary from $1"
	[ "$(sum "$new")" = "$sha256" ] || die "the download from $1 has the wrong checksum: nothing was installed"
	chmod 755 "$new"
}

put_program() {
	[ "$new" != "$program" ] || return 0
	mv -f "$new" "$program"
	trap - EXIT
	action=restart
	say "$program is $version"
}

# joined_folder FLAGS: $data is the folder that `slipway agent join FLAGS` makes an agent's.
joined_folder() {
	while [ $# -gt 0 ]; do
		case "$1" in
		--data=*) data=${1#--data=} ;;
		--data) data=${2-} ;;
		esac
		shift
	done
	case "$data" in
	/*) ;;
	*) data=$PWD/$data ;;
	esac
}

# engine_packages installs what private Docker engines need beside Docker. The agent works without them.
engine_packages() {
	PATH=$PATH:/usr/sbin:/sbin
	has git || say "git is not installed: steps need it for their checkout"
	if ! has dockerd; then
		say "Docker is not installed: container steps need docker.io or docker-ce"
		return
	fi
	if has ip && has iptables-restore; then
		return
	fi
	say "installing iproute and iptables for private Docker engines"
	if has apt-get; then
		{ apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq iproute2 iptables; } </dev/null && return
	elif has dnf; then
		dnf install -y -q iproute iptables </dev/null && return
	fi
	say "cannot install them: install ip and iptables, then restart the agent"
}

engine_variables() { cat "$data/docker.env" 2>/dev/null || true; }

# engine_network gives the host's Docker engine, which pulls the images of steps, the agent's proxy and CA.
# $1 is the output of engine_variables before this installation.
engine_network() {
	[ -s "$data/docker.env" ] && has dockerd || return 0
	if ! systemd; then
		say "start Docker with the variables in $data/docker.env, so that it has the proxy and the CA"
		return
	fi
	if [ -f "$engine_unit" ]; then
		[ "$(engine_variables)" != "$1" ] || return 0
	elif [ -n "$(docker info -f '{{.HTTPProxy}}{{.HTTPSProxy}}' 2>/dev/null)" ]; then
		say "Docker keeps its own proxy and CA settings; see 'slipway docs operate/network'"
		return
	fi
	mkdir -p "${engine_unit%/*}"
	printf '[Service]\nEnvironmentFile=-%s/docker.env\n' "$data" >"$engine_unit"
	systemctl daemon-reload
	if [ -z "$(docker ps -q 2>/dev/null)" ] && systemctl try-restart docker.service; then
		say "Docker has the agent's proxy and CA: $engine_unit"
	else
		say "Docker gets the proxy and the CA at its next start, which stops its containers: systemctl restart docker"
	fi
}

start() {
	if ! systemd; then
		say "this host has no systemd: configure its service manager to run: $program agent run --data $data"
		return
	fi
	if ! has_unit; then
		write_unit >"$unit"
		action=restart
	fi
	[ "$action" = start ] || systemctl daemon-reload # which also looks up the unit's program again
	systemctl enable slipway-agent.service
	systemctl "$action" slipway-agent.service # steps run on
	say "the agent runs: systemctl status slipway-agent"
}

# has_unit succeeds if the installed unit, or else the package's, runs the agent of $data.
has_unit() {
	if [ -f "$unit" ]; then
		[ "$(cat "$unit")" = "$(write_unit)" ]
	else
		[ -f "$packaged_unit" ] && [ "$data" = /var/lib/slipway/agent ]
	fi
}

write_unit() {
	cat <<'UNIT'
@UNIT@
UNIT
	printf '\n[Service]\nEnvironment="SLIPWAY_DATA_DIR=%s"\n' "$data"
}

uninstall() {
	if systemd && [ -f "$engine_unit" ]; then
		rm -f "$engine_unit"
		systemctl daemon-reload
	fi
	if systemd && [ -f "$unit" ]; then
		joined=$(sed -n 's/^Environment="SLIPWAY_DATA_DIR=\(.*\)"$/\1/p' "$unit")
		data=${joined:-$data}
		systemctl disable --now slipway-agent.service
		rm -f "$unit"
		systemctl daemon-reload
	elif systemd && [ -f "$packaged_unit" ]; then
		systemctl disable --now slipway-agent.service
	fi
	[ -e /etc/slipway/coordinator.yaml ] || rm -f "$program" "$program.old" # a coordinator needs it
	say "the agent is uninstalled; $data stays, with the certificate of this host: delete it, and revoke the agent's access with: slipway agent remove NAME"
}

main() {
	[ "$(id -u)" = 0 ] || die "this needs root: put sudo before sh, or use a root shell, which also keeps the variables of a proxy"
	if [ "${1-}" = --uninstall ]; then
		uninstall
		return
	fi
	[ $# -ge 2 ] && [ -n "${token-}" ] || die "three things are needed: the URL of a coordinator's API, the HOST:PORT of its node port, and before this script a line token=TOKEN"
	case "$token" in
	SWJ1.coordinator.*)
		join="coordinator install --join"
		messages=2 # standard output may be JSON
		;;
	*) join="agent join" ;;
	esac
	select_program
	get_program "$1"
	shift
	if [ "$join" != "agent join" ]; then
		# It installs its own binary and unit once its checks have passed.
		SLIPWAY_JOIN_TOKEN=$token "$new" coordinator install --join "$@"
		return
	fi
	joined_folder "$@"
	before=$(engine_variables)
	SLIPWAY_JOIN_TOKEN=$token "$new" agent join "$@"
	put_program
	[ "$(engine_variables)" = "$before" ] || action=restart
	engine_packages
	engine_network "$before"
	start
}

main "$@"
