# Sourced by the checks of a company's network. Its servers are in a namespace that only a proxy with a password leads to.
source "$(dirname "$0")/lib.sh"
unset SLIPWAY_URL SLIPWAY_TOKEN
site=/srv/company
proxy=192.0.2.6:3128
password=open-sesame-77
box=registry.corp.test/box:1
export HTTPS_PROXY=http://fleet:$password@$proxy NO_PROXY=10.0.0.0/8

# passes ARG... starts a run, which must pass without showing the password. Its output is in $site/run.log.
passes() {
	slipway run --follow "$@" 2>&1 | tee $site/run.log
	! grep $password $site/run.log
}
