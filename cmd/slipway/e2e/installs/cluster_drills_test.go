//go:build e2e

package installs

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestE2EDrills follows docs/operate/runbooks.md to the letter, on hosts with systemd and the
// packages of two versions, while steps run.
//
//test:suite drills
//test:once
func TestE2EDrills(t *testing.T) {
	old, newer := packages(t, "deb")
	l := newLab(t, "ci-1", "ci-2", "ci-3", "ci-4", "build-1", "build-2")
	for name, h := range l.hosts {
		if name != "s3" {
			h.copy(old, "/root/slipway_0.1.0.deb")
			h.copy(newer, "/root/newer/slipway_0.2.0.deb")
			h.must("apt-get install -y ./slipway_*.deb")
		}
	}
	all := map[string][]block{}
	for _, d := range drills(t, "operate/runbooks.md") {
		all[d.title] = d.blocks
	}
	timed := func(title string, f func(b []block)) {
		t.Helper()
		b := all[title]
		if len(b) == 0 {
			t.Fatalf("docs/operate/runbooks.md has no drill %q", title)
		}
		delete(all, title)
		begin := time.Now()
		f(b)
		t.Logf("%s: %s", title, time.Since(begin).Round(time.Second))
	}
	for name, zone := range map[string]string{"ci-1": "a", "ci-2": "b", "ci-3": "c", "ci-4": "c"} {
		l.on(name, "export ZONE="+zone)
	}
	// lose takes all that coordinators have. ci-1 keeps the secret, of which there is a copy.
	lose := func(names ...string) {
		for _, name := range names {
			l.hosts[name].must(`systemctl stop slipway-coordinator; rm /etc/slipway/coordinator.yaml; cd /var/lib/slipway/coordinator
				find . -mindepth 1 ! -name cluster.secret -delete; [ "$(hostname)" = ci-1 ] || rm cluster.secret`)
		}
	}
	var making []block
	// add runs the coordinator line in printed on each host.
	add := func(printed string, names ...string) {
		for _, name := range names {
			l.on(name, "read -r COORDINATOR_LINE <<'END'\n"+printedLine(t, printed, "coordinator")+"\nEND\n"+making[1].script)
		}
	}
	found := func(others ...string) {
		add(l.follow(making[0]), others...)
		l.until("ci-1", making[2].script, "3 vote; 3 answer")
	}
	timed("Create a three-node cluster", func(b []block) {
		making = b
		found(b[1].where...)
	})

	timed("Add or remove a build host", func(b []block) {
		token := strings.TrimSpace(l.follow(b[0]))
		for _, name := range b[1].where {
			l.on(name, "export JOIN_TOKEN="+token)
			// There is no engine here.
			l.on(name, "install -d /var/lib/slipway/agent; echo 'executors: [process]' >/var/lib/slipway/agent/agent.yaml")
		}
		l.follow(b[1])
		l.until("ci-1", "slipway agent ls", "build-1  default  ready", "build-2  default  ready")
		l.hosts["build-2"].die()
		l.follow(b[2])
	})

	// A step that runs through everything that follows, and others that come and go.
	l.on("ci-1", `printf 'steps:\n- { id: long, executor: process, timeout: 10m, run: "until [ -e /root/proceed ]; do sleep 0.1; done" }\n' >long.yaml
		printf 'defaults: { executor: process, timeout: 1m }\nsteps:\n' >short.yaml
		for i in 1 2 3 4; do printf -- '- { id: s%s, needs: [], run: "sleep 0.2" }\n' $i; done >>short.yaml
		LONG=$(slipway run -f long.yaml -o name)
		export LONG
		(set +e; while ! [ -e stop ]; do slipway run -f short.yaml --follow >>short.log 2>&1; echo "exit $?" >>codes; done) </dev/null >/dev/null 2>&1 &
		export SHORTS=$!`)

	timed("Upgrade", func(b []block) {
		for _, name := range b[0].where {
			l.on(name, b[0].script)
			l.until("ci-1", "slipway cluster status", "3 answer")
		}
		l.until("ci-1", "slipway version; slipway agent ls -o json", "slipway v0.2.0", `"version": "v0.2.0"`)
	})

	for _, title := range []string{"Rotate the gossip key", "Rotate the CA"} {
		timed(title, func(b []block) { l.follow(b[0]) })
	}

	timed("Replace a coordinator", func(b []block) {
		l.on("ci-4", "apt-get install -y ./newer/slipway_*.deb")
		l.on("ci-1", `OLD_NODE=$(slipway cluster members | awk '/ 10.77.0.3:/ {print $1}'); export OLD_NODE`)
		add(l.follow(b[0]), "ci-4")
		l.hosts["ci-3"].must("systemctl disable --now slipway-coordinator")
		l.follow(b[1])
		l.until("ci-1", "slipway cluster status", "3 vote; 3 answer")
	})
	l.on("ci-1", "touch stop; tail --pid=$SHORTS -f /dev/null")
	if out := l.on("ci-1", "sort codes | uniq -c; grep -v passed short.log | tail -n 20 || true"); regexp.MustCompile(`exit [^0]`).MatchString(out) {
		t.Errorf("steps failed meanwhile:\n%s", out)
	} else {
		t.Logf("runs of four steps meanwhile: %s", strings.TrimSpace(strings.SplitN(out, "\n", 2)[0]))
	}
	l.on("build-1", "touch proceed")
	if out := l.on("ci-1", "slipway runs watch $LONG; slipway runs show $LONG"); !regexp.MustCompile(`long +passed +1 `).MatchString(out) {
		t.Errorf("the step that ran through all of it: %s", out)
	}

	timed("Recover from permanent loss of quorum", func(b []block) {
		lose("ci-2", "ci-4")
		l.follow(b[0])
		l.follow(b[1])
		add(l.on("ci-1", "slipway cluster token create --uses 2"), "ci-2", "ci-4")
		l.until("ci-1", "slipway cluster status; slipway runs show $LONG", "3 vote; 3 answer", "passed")
	})

	timed("Back up, and restore into a new cluster", func(b []block) {
		l.on("ci-1", `export BEFORE=$(cat /var/lib/slipway/coordinator/token) CLUSTER=$(slipway cluster status | awk '/^cluster/ {print $2}')`)
		l.on("ci-1", "echo open-sesame | slipway secret set KEY")
		l.follow(b[0])
		l.follow(b[1])
		lose("ci-1", "ci-2", "ci-4")
		l.follow(b[2])
		found("ci-2", "ci-4")
		l.follow(b[3])
		l.on("ci-1", "export SLIPWAY_TOKEN=$BEFORE")
		l.until("ci-1", "slipway agent ls; slipway runs show $LONG", "build-1  default  ready", "passed")
		l.on("ci-1", `echo 'steps: [{ id: s, executor: process, secrets: [KEY], run: "test $KEY = open-sesame" }]' | slipway run -f - --follow`)
	})
	timed("Recover admin access", func(b []block) {
		l.on("ci-1", "slipway token revoke --yes $(slipway token ls -o name); unset SLIPWAY_TOKEN")
		l.follow(b[0])
		l.until("ci-1", b[1].script, "admin")
	})
	for title := range all {
		t.Errorf("nobody follows the drill %q of docs/operate/runbooks.md", title)
	}
}
