//go:build e2e

package installs

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// lab is hosts on a network of their own, with the package, that know each other by
// name, and a store at s3.internal.
type lab struct {
	t     *testing.T
	hosts map[string]*host
	wire  string // the namespace of the switch between them
}

func newLab(t *testing.T, names ...string) *lab {
	l := &lab{t: t, hosts: map[string]*host{}, wire: "slipway-lab-" + fmt.Sprint(os.Getpid())}
	sh(t, fmt.Sprintf("ip netns add %[1]s; ip -n %[1]s link add lab type bridge; ip -n %[1]s link set lab up", l.wire))
	t.Cleanup(func() { sh(t, "ip netns del "+l.wire) })
	var known strings.Builder
	for i, name := range append(names, "s3") {
		fmt.Fprintf(&known, "10.77.0.%d %s.internal %s\\n", i+1, name, name)
	}
	for i, name := range append(names, "s3") {
		h := newHost(t)
		l.hosts[name] = h
		sh(t, fmt.Sprintf("ip -n %[1]s link add lab%[2]d type veth peer name eth0 netns %[3]s; ip -n %[1]s link set lab%[2]d master lab up", l.wire, i, h.pid))
		h.must(fmt.Sprintf("hostname %s; ip addr add 10.77.0.%d/24 dev eth0; ip link set eth0 up; ip route add default via 10.77.0.254; printf '127.0.0.1 localhost\\n%s' > /etc/hosts", name, i+1, known.String()))
		h.env = []string{"S3_ENDPOINT=http://s3.internal:9000", "REGION=us-east-1", "BUCKET=slipway", "ACCESS_KEY=key", "SECRET_KEY=secret"}
	}
	s3 := l.hosts["s3"]
	s3.copy(filepath.Join(root(t), "bin", "slipway"), "/opt/slipway")
	s3.must("systemd-run --unit s3 -E AWS_ACCESS_KEY_ID=key -E AWS_SECRET_ACCESS_KEY=secret /opt/slipway s3dev --data /opt/data --listen 0.0.0.0:9000")
	return l
}

// on runs a script on a host, with what earlier ones have exported there.
func (l *lab) on(name, script string) string {
	l.t.Helper()
	return l.hosts[name].must("if [ -e .exported ]; then . ./.exported; fi\n" + script + "\nexport -p >.exported")
}

// drill is the commands of one section of a document.
type drill struct {
	title  string
	blocks []block
}

type block struct {
	where  []string
	script string
}

// drills reads the sections that have commands whose first line says where.
func drills(t *testing.T, doc string) (all []drill) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), "docs", doc))
	if err != nil {
		t.Fatal(err)
	}
	for _, section := range regexp.MustCompile(`(?m)^##+ `).Split(string(text), -1) {
		title, body, _ := strings.Cut(section, "\n")
		d := drill{title: title}
		for _, m := range regexp.MustCompile("(?s)```sh\n# on ([^\n]+)\n(.*?)```").FindAllStringSubmatch(body, -1) {
			d.blocks = append(d.blocks, block{strings.Fields(m[1]), m[2]})
		}
		if len(d.blocks) > 0 {
			all = append(all, d)
		}
	}
	return all
}

// follow runs a block everywhere it is for, and returns what the last said.
func (l *lab) follow(b block) (out string) {
	l.t.Helper()
	for _, name := range b.where {
		out = l.on(name, b.script)
	}
	return out
}

// until repeats a script that prints until its output has all of the words.
func (l *lab) until(name, script string, words ...string) (took time.Duration) {
	l.t.Helper()
	begin, last := time.Now(), ""
	l.hosts[name].until(fmt.Sprintf("%s says %q", script, words), func() bool {
		last, _ = l.hosts[name].try("if [ -e .exported ]; then . ./.exported; fi\n" + script)
		for _, w := range words {
			if !strings.Contains(last, w) {
				return false
			}
		}
		return true
	})
	return time.Since(begin)
}
