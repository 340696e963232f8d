# Checks the SQLite databases that the arguments name. An error such as a missing extension is not damage.
command -v sqlite3 >/dev/null || exit 0
for file; do
	if result=$(sqlite3 "$file" 'PRAGMA integrity_check(1)' 2>&1); then
		[ "$result" != ok ] || continue
	else
		case $result in *malformed* | *'not a database'*) ;; *) continue ;; esac
	fi
	echo 'an SQLite database fails integrity_check' >&2
	exit 3
done
