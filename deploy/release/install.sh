#!/bin/sh
# Installs the slipway binary of one release on Linux or macOS. `make dist` fills in the three values below.
# The script has the checksums itself, so the server of the archives cannot change what is installed.
set -eu

version='@VERSION@'
from='@URL@'
checksums='@CHECKSUMS@'

usage() {
	cat <<END
Usage: sh install.sh [--from URL|DIRECTORY] [--dir DIRECTORY]

Installs slipway $version after verifying its checksum.

  --from  where the release's files are (default ${from:-the directory of this script})
  --dir   where to put the binary (default /usr/local/bin if you can write to it, else ~/.local/bin)
END
}

die() {
	printf 'slipway: %s\n' "$*" >&2
	exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }

parse_flags() {
	dir=
	while [ $# -gt 0 ]; do
		case $1 in
		--from=?*) from=${1#*=} ;;
		--dir=?*) dir=${1#*=} ;;
		--from | --dir)
			[ -n "${2:-}" ] || die "$1 needs a value"
			if [ "$1" = --from ]; then from=$2; else dir=$2; fi
			shift
			;;
		-h | --help)
			usage
			exit
			;;
		*) die "unknown argument $1; see --help" ;;
		esac
		shift
	done
	if [ -z "$from" ]; then
		# In a pipe, $0 is the shell.
		case $0 in
		*.sh) from=$(dirname "$0") ;;
		*) die "cannot find the release's files: pass --from URL, as in: sh -s -- --from URL" ;;
		esac
	fi
	if [ -z "$dir" ]; then
		dir=/usr/local/bin
		[ -w "$dir" ] || dir=$HOME/.local/bin
	fi
}

platform() {
	arch=$(uname -m)
	case $arch in
	x86_64) arch=amd64 ;;
	aarch64) arch=arm64 ;;
	esac
	echo "$(uname -s | tr '[:upper:]' '[:lower:]')_$arch"
}

# fetch SOURCE FILE
fetch() {
	case $1 in
	http://* | https://*)
		if has curl; then
			curl -fsSLg --retry 3 -o "$2" "$1"
		elif has wget; then
			wget -q -O "$2" "$1"
		else
			die "cannot download $1: install curl or wget"
		fi
		;;
	*) cp "$1" "$2" ;;
	esac
}

sha256() {
	if has sha256sum; then
		sha256sum
	elif has shasum; then
		shasum -a 256
	else
		die "cannot verify the download: install sha256sum or shasum"
	fi
}

main() {
	case $version in
	@*) die "this is the template of the install script: run make dist, and use bin/dist/install.sh" ;;
	esac
	parse_flags "$@"
	name=slipway_${version}_$(platform)
	expected=$(echo "$checksums" | awk -v file="$name.tar.gz" '$2 == file { print $1 }')
	[ -n "$expected" ] || die "version $version has no binary for $(platform) that this script can install"

	# A rename within the directory is atomic and can replace a running binary. /tmp may also forbid executing files.
	work=$(mkdir -p "$dir" && mktemp -d "$dir/.slipway.XXXXXX") || die "cannot write to $dir: use sudo, or pass --dir"
	trap 'rm -rf "$work"' EXIT
	trap 'exit 1' HUP INT TERM

	archive=${from%/}/$name.tar.gz
	echo "slipway: fetching $archive" >&2
	fetch "$archive" "$work/archive" || die "cannot fetch $archive; --from says where the release's files are"
	actual=$(sha256 <"$work/archive")
	actual=${actual%% *}
	[ "$actual" = "$expected" ] || die "$archive has the SHA-256 checksum $actual instead of $expected; nothing was installed"

	tar -xzOf - "$name/slipway" <"$work/archive" >"$work/slipway"
	chmod 755 "$work/slipway"
	installed=$("$work/slipway" version) || die "the binary does not run on this machine; nothing was installed"
	mv -f "$work/slipway" "$dir/"

	dir=$(CDPATH='' cd "$dir" && pwd)
	echo "Installed $installed as $dir/slipway"
	found=$(command -v slipway || true)
	if [ -z "$found" ]; then
		echo "Add $dir to your PATH."
	elif ! [ "$found" -ef "$dir/slipway" ]; then
		echo "Your PATH leads to $found instead. Remove that file, or put $dir first."
	fi
}

# The braces make a truncated download a syntax error.
{ main "$@"; }
