# Runs the command line $1 with pipefail, if a shell of the image has that. With its options, bash prints as dash does.

for shell in /bin/sh 'bash --posix -O xpg_echo'; do
	if $shell -o pipefail -c : 2>/dev/null; then exec $shell -o pipefail -ec "$1"; fi
done
exec /bin/sh -ec "$1"
