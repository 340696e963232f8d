# Sourced by each check. It runs in an empty directory, as an admin of the restricted tenant shop.
set -Eeuo pipefail
trap 'echo "FAILED at ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR
export AWS_EC2_METADATA_DISABLED=true SLIPWAY_URL=http://127.0.0.1:7070
export GIT_AUTHOR_NAME=test GIT_AUTHOR_EMAIL=test@example.invalid GIT_COMMITTER_NAME=test GIT_COMMITTER_EMAIL=test@example.invalid
[[ ! -e /root/token ]] || export SLIPWAY_TOKEN=$(</root/token)
cd "$(mktemp -d)"

# unique differs in each run of a check.
unique=n$EPOCHSECONDS

# admin runs slipway as the cluster's administrator.
admin() { SLIPWAY_TOKEN=$(</var/lib/slipway/coordinator/token) slipway "$@"; }

# prints PATTERN COMMAND... succeeds if the command's output matches, whatever its exit code.
prints() {
	local out
	out=$("${@:2}" 2>&1 || true)
	echo "$out"
	grep -qE -- "$1" <<<"$out"
}

# eventually COMMAND... repeats a command until it succeeds, and prints its last output.
eventually() {
	local deadline=$((SECONDS + 480)) out
	until out=$("$@" 2>&1); do
		((SECONDS < deadline)) || { echo "never succeeded: $*: $out"; return 1; }
		sleep 5
	done
	echo "$out"
}

# workflow KEYS writes workflow.yaml, whose step "it" has these keys and the script on standard input.
workflow() { echo "steps: [{ id: it, timeout: 15m, checkout: false, $1, run: $(jq -Rs .) }]" >workflow.yaml; }
private='image: "slipway-test/actions:latest", docker: private'

# import_box is a script that creates the image box in an empty engine.
import_box='mkdir -p box/bin; cp /bin/busybox box/bin; for a in sh cat dd sleep httpd; do ln -s busybox box/bin/$a; done; tar -C box -c . | docker import - box'

# These scripts exceed 128 MiB and 100 processes.
eat_memory='dd if=/dev/zero of=/dev/null bs=300M count=1'
eat_processes='i=0; while [ $i -lt 150 ]; do sleep 600 >/dev/null 2>&1 & i=$((i+1)); done'

# pause is a script that waits until the check calls resume.
pause="touch paused-$unique; while [ -e paused-$unique ]; do sleep 1; done"
paused() { find /var/lib/slipway/agent -ignore_readdir_race -name engines -prune -o -name "paused-$unique" -print | grep .; }
resume() { rm "$(paused)"; }

# passes_once RUN waits for a run, whose step must pass in its first attempt.
passes_once() {
	slipway logs -f "$1/it" || true
	slipway runs watch "$1"
	prints 'it +passed +1 ' slipway runs show "$1"
}

# web_project TEXT writes a web server whose page is TEXT. That file replaces one of the same size and time.
web_project() {
	mkdir -p .slipway
	cp /bin/busybox .
	echo "$1" >new.html
	echo "${1//?/x}" >old.html
	touch -r old.html new.html
	cat >Dockerfile <<-'END'
		FROM scratch
		COPY busybox /bin/
		RUN ["/bin/busybox", "--install", "-s", "/bin"]
		COPY old.html /www/index.html
		COPY new.html /www/index.html
		CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
	END
}

# page SERVICE [PATH] requests a page through the proxy.
page() { curl -fsS --max-time 60 -H "Host: $1.dev.localhost" "http://127.0.0.1:7080/${2:-}"; }

# sql STATEMENT queries the database of the service store with PostgreSQL's own client.
sql() { docker exec "$(docker ps -q --filter label=io.slipway.hosted.service=dev/store--db)" sh -c 'PGPASSWORD=$POSTGRES_PASSWORD psql -U postgres -Atc "$0"' "$1"; }

# store_works checks the service that up.sh has deployed, its volume and its database.
store_works() {
	local want
	want=$(</root/store-content)
	prints "^$want$" page store &&
		prints "^$want$" page store cgi-bin/note &&
		prints '^N$' page store cgi-bin/database &&
		prints "^$want$" sql 'select * from orders'
}
