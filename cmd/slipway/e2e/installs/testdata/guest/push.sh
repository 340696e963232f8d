# A push to a linked repository is built, deployed and served.
source "$(dirname "$0")/lib.sh"

git init -q --bare -b main "/srv/git/$unique.git"
systemctl -q is-active git || systemd-run --unit git git daemon --listen=127.0.0.1 --export-all --base-path=/srv/git
git init -q -b main
git commit -q --allow-empty -m Start
git push -q "/srv/git/$unique.git" main
slipway repo link "git://127.0.0.1/$unique.git" --poll 10s

web_project "pushed-$unique"
cat >.slipway/service.yaml <<END
service: $unique
build: .
deploy: { port: 8080, stop: { grace: 1s } }
pipeline: [dev]
END
git add .
git commit -q -m 'Add a service'
git push -q "/srv/git/$unique.git" main
eventually prints "^pushed-$unique$" page "$unique"
slipway repo unlink "git://127.0.0.1/$unique.git" --yes
