# Runs plan/$SLIPWAY_STEP for TestE2ECacheModel. All runs use the same file names. Each file has one line:
# the run and the attempt that wrote it last, and the steps of that run that wrote it.
set -eu
export LC_ALL=C

# owns reports whether this run wrote a file, and then sets $writers.
owns() {
	test -f "$1" && read -r run _ writers <"$1" && test "$run" = "$SLIPWAY_RUN_ID"
}

write() {
	mkdir -p "${1%/*}"
	echo "$SLIPWAY_RUN_ID $SLIPWAY_ATTEMPT_ID ${2-}$SLIPWAY_STEP" >"$1"
}

extend() {
	if owns "$1"; then write "$1" "$writers,"; else write "$1"; fi
}

# replace gives the file a new inode.
replace() {
	write "$1.new"
	mv "$1.new" "$1"
}

delete() {
	rm -f "$1"
}

# forget deletes what later steps wrote before a retry, because a first step may start from any version.
forget() {
	for file in "$1"/pkg*/*; do
		if owns "$file"; then delete "$file"; fi
	done
}

# report prints a digest and a list of the files that this run wrote in the step's caches.
report() {
	files=
	for cache in $caches; do
		for file in "$cache"/*/*; do
			if owns "$file"; then files="$files $file=$writers"; fi
		done
	done
	echo "digest $(echo $files | sha256sum | cut -c1-12)$files"
}

# begin marks the caches until finish, so that any step recognizes the copy of a running or killed one.
begin() {
	caches=$*
	for cache in $caches; do
		if test -e "$cache/unfinished"; then echo "unfinished: $cache of $(cat "$cache/unfinished")"; fi
		echo "$SLIPWAY_RUN_ID/$SLIPWAY_STEP#$SLIPWAY_ATTEMPT" >"$cache/unfinished"
		for file in "$cache"/installed/*; do
			if test -f "$file" && ! owns "$file"; then echo "from another run: $file"; fi
		done
	done
}

# hold lets the test interrupt a step that has changed its caches.
hold() {
	echo "holding in $PWD"
	for _ in $(seq 300); do
		if test -e proceed; then break; fi
		sleep 0.1
	done
}

finish() {
	if test "$PARAM_HOLD#1" = "$SLIPWAY_STEP#$SLIPWAY_ATTEMPT"; then hold; fi
	for cache in $caches; do rm "$cache/unfinished"; done
}

. "./plan/$SLIPWAY_STEP"
