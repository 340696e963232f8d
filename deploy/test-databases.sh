#!/usr/bin/env bash
# Builds the database images for the end-to-end tests from Debian's packages. The packages
# are downloaded and unpacked, not installed, so no service starts on this host.
#
#   slipway-test/postgres:latest     PostgreSQL on port 5432, with its client programs and sqlite3
#   slipway-test/postgres18:latest   The same with PostgreSQL 18 from conda-forge, if micromamba is installed
#   slipway-test/redis:latest        Redis on port 6379, with redis-cli
#
# All include BusyBox. Like the official image, PostgreSQL reads POSTGRES_PASSWORD (without
# it, every connection is trusted) and initializes the VOLUME /var/lib/postgresql/data if it is empty.
# An image that was built by the same version of this script is kept.
set -euo pipefail

readonly BASE=slipway-test/busybox:latest
here=$(dirname "${BASH_SOURCE[0]}")
inputs=$(sha256sum <"${BASH_SOURCE[0]}" | cut -c1-32)

say() { echo "test-databases: $*" >&2; }

current() {
	[[ $(docker image inspect -f '{{index .Config.Labels "io.slipway.inputs"}}' "$1" 2>/dev/null || true) == "$inputs" ]]
}

# depends prints the direct dependencies of the packages, without virtual ones.
depends() { apt-cache depends --important "$@" | awk '$1 ~ /^(Pre)?Depends:$/ && $2 !~ /^</ {print $2}'; }

# with_libraries prints the packages and the shared libraries that they need. It leaves out
# LLVM, which only PostgreSQL's optional JIT compiler loads.
with_libraries() {
	local all next
	next=$(printf '%s\n' "$@" | sort -u)
	until [[ $next == "${all:-}" ]]; do
		all=$next
		# shellcheck disable=SC2086 # one word per package
		next=$({ echo "$all"; depends $all | grep -E '^z?lib' | grep -vE '^libllvm|-perl$'; } | sort -u)
	done
	echo "$all"
}

# unpack fills the directory $1 with BusyBox and the packages that follow.
unpack() {
	local root=$1 debs=$1.debs container deb
	shift
	mkdir -p "$root"/usr/{lib,lib64} "$debs"
	ln -s usr/lib "$root/lib"
	ln -s usr/lib64 "$root/lib64"
	container=$(docker create "$BASE")
	docker export "$container" | tar -C "$root" -x --exclude='dev/*'
	docker rm "$container" >/dev/null
	# shellcheck disable=SC2046 # one word per package
	(cd "$debs" && apt-get download -qq -o APT::Sandbox::User="$(id -un)" $(with_libraries "$@"))
	for deb in "$debs"/*.deb; do
		dpkg-deb --fsys-tarfile "$deb" | tar -C "$root" -x --keep-directory-symlink \
			--exclude=./usr/share/{doc,man,locale} --exclude=bitcode --exclude=gconv
	done
}

# import creates the image $2 from the directory $1. Further arguments go to docker import.
import() {
	local root=$1 image=$2
	shift 2
	tar -C "$root" --owner=0 --group=0 --numeric-owner -c . | docker import \
		--change 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' \
		--change "LABEL io.slipway.inputs=$inputs" "$@" - "$image" >/dev/null
	say "built $image"
}

postgres() {
	local root=$work/postgres server version
	server=$(depends postgresql | grep -E '^postgresql-[0-9]+$')
	version=${server#postgresql-}
	unpack "$root" "$server" "postgresql-client-$version" tzdata sqlite3
	mkdir -p "$root/usr/local/bin"
	(cd "$root" && for program in "usr/lib/postgresql/$version/bin"/*; do ln -s "/$program" usr/local/bin/; done)
	echo 'postgres:x:999:999::/var/lib/postgresql:/bin/sh' >>"$root/etc/passwd"
	echo 'postgres:x:999:' >>"$root/etc/group"
	cat >"$root/usr/local/bin/start-postgres" <<-'END'
		#!/bin/sh
		set -e
		if [ "$(id -u)" = 0 ]; then
			mkdir -p "$PGDATA" /var/run/postgresql
			chown postgres:postgres "$PGDATA" /var/run/postgresql
			chmod 700 "$PGDATA"
			exec su -p postgres -s /bin/sh -- /usr/local/bin/start-postgres "$@"
		fi
		export PATH=/usr/local/bin:$PATH
		if [ ! -s "$PGDATA/PG_VERSION" ]; then
			method=trust
			[ -z "$POSTGRES_PASSWORD" ] || method=scram-sha-256
			echo "${POSTGRES_PASSWORD:-unused}" >/tmp/password
			initdb --no-locale --no-sync --encoding=UTF8 --auth=trust --username=postgres --pwfile=/tmp/password
			rm /tmp/password
			echo "host all all all $method" >>"$PGDATA/pg_hba.conf"
		fi
		exec postgres -c listen_addresses='*' -c jit=off "$@"
	END
	chmod 755 "$root/usr/local/bin/start-postgres"
	import "$root" slipway-test/postgres:latest --change 'ENV PGDATA=/var/lib/postgresql/data' \
		--change 'VOLUME /var/lib/postgresql/data' --change 'EXPOSE 5432' --change 'CMD ["start-postgres"]'
}

# Only the programs and their libraries are added, because each test host gets a copy of the image.
postgres18() {
	local prefix=$work/conda root=$work/postgres18 program container
	micromamba create -y -q -p "$prefix" --relocate-prefix /opt/postgres -c conda-forge postgresql=18 >&2
	mkdir -p "$root"/usr/local/bin "$root"/opt/postgres/{bin,lib,share}
	for program in postgres initdb psql pgbench vacuumdb pg_{ctl,dump,dumpall,isready,basebackup,verifybackup,waldump,amcheck}; do
		cp "$prefix/bin/$program" "$root/opt/postgres/bin"
		ln -s "/opt/postgres/bin/$program" "$root/usr/local/bin"
		ldd "$prefix/bin/$program"
	done | grep -o "$prefix/[^ ]*" | sort -u | xargs -n 1 cp -Lt "$root/opt/postgres/lib"
	cp "$prefix"/lib/{plpgsql,dict_snowball,amcheck,unaccent,hstore,pgoutput,pg_stat_statements,*_and_*}.so "$root/opt/postgres/lib"
	cp -r "$prefix"/share/{*.*,extension,timezonesets,tsearch_data} "$root/opt/postgres/share"
	ln -s /usr/share/zoneinfo "$root/opt/postgres/share"
	container=$(docker create slipway-test/postgres:latest)
	docker cp "$root/." "$container:/" >/dev/null
	docker commit "$container" slipway-test/postgres18:latest >/dev/null
	docker rm -v "$container" >/dev/null
	say "built slipway-test/postgres18:latest"
}

redis() {
	local root=$work/redis
	unpack "$root" redis-server redis-tools
	import "$root" slipway-test/redis:latest --change 'EXPOSE 6379' \
		--change 'CMD ["redis-server", "--protected-mode", "no", "--save", ""]'
}

names=(postgres redis)
if command -v micromamba >/dev/null; then names+=(postgres18); fi
missing=()
for name in "${names[@]}"; do
	if current "slipway-test/$name:latest"; then say "slipway-test/$name:latest is up to date"; else missing+=("$name"); fi
done
((${#missing[@]} > 0)) || exit 0

if ! command -v apt-get >/dev/null; then
	say "cannot download Debian's packages: apt-get is not installed"
	exit 1
fi
docker image inspect "$BASE" >/dev/null 2>&1 || "$here/test-images.sh"
if ((EUID == 0)); then apt-get update -qq >&2 || say "apt-get update failed; using the existing package lists"; fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for name in "${missing[@]}"; do "$name"; done
