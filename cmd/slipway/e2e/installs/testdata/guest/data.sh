# Backups of a busy volume and of a database restore what was there.
source "$(dirname "$0")/lib.sh"

inside() { slipway service exec dev --service store -- sh -ec "$1" </dev/null; }

# The file keeps changing, so the backup must pause the container.
inside '(while sleep 0.2; do date >>/data/busy; done) >/dev/null 2>&1 &'
slipway volume backup dev/store/notes -o json >backup.json
if grep -E '"warning": *"[^"]' backup.json; then exit 1; fi
slipway volume backup dev/store--db/data
inside 'echo damaged >/data/note'
sql 'drop table orders'
slipway volume restore dev/store/notes --yes
slipway volume restore dev/store--db/data --yes
store_works
inside 'test -s /data/busy'
