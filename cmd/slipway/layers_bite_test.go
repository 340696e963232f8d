package main_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"testing"

	"github.com/slipway-ci/slipway/cmd/testrun/features"
)

// A rule that forbids nothing is worse than none: each kind of import that must
// be refused is tried here, and some that must not be.
func TestLayerRulesBite(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		folder string
		test   bool
		path   string
		ok     bool
	}{
		{"agent/fleet/session", false, module + "coordinator/state", false},
		{"agent/fleet/session", true, module + "coordinator/state", false},
		{"coordinator", false, module + "agent", false},
		{"shared/spec", false, module + "agent/runs/runtime", false},
		{"shared/spec", false, module + "shared/workflow/expr", true},
		{"shared/spec", false, module + "shared/base/glob", true},
		{"shared/spec", false, module + "shared/cluster/paging", false},
		{"agent/runs/cache", true, module + "coordinator/runs/inherit", true},
		{"agent/runs/cache", false, module + "coordinator/runs/inherit", false},
		{"shared/cluster/batch", false, module + "shared/base/lifecycle", true},
		{"shared/cluster/batch", true, module + "agent/identity/mask", false},
		{"shared/base/glob", false, module + "shared/service", false},
		{"shared/spec", false, module + "shared/base/unlisted", true},
		{"shared/spec", false, module + "shared/fleet/unlisted", false},
		{"agent/data/unlisted", false, module + "shared/data/volumesync", true},
		{"agent/runs/unlisted", false, module + "shared/data/volumesync", false},
		{"shared/ci", false, module + "shared/base/id", false},
		{"shared/ci", false, "github.com/oklog/ulid/v2", false},
		{"shared/base/id", false, "github.com/oklog/ulid/v2", true},
		{"coordinator/runs/engine", false, module + "coordinator/fleet/scheduler", false},
		{"coordinator/fleet/scheduler", false, module + "coordinator/fleet/queue", true},
		{"coordinator/api", false, module + "coordinator/delivery/pipeline", true},
		{"coordinator/delivery/pipeline", false, module + "coordinator/forges/links", true},
		{"coordinator/forges/trigger", false, module + "coordinator/delivery/pipeline", false},
		{"coordinator/forges/trigger", false, module + "coordinator/runs/submit", true},
		{"coordinator/runs/submit", false, module + "coordinator/forges/links", false},
		{"coordinator/cluster/consensus", false, module + "coordinator/runs/submit", false},
		{"coordinator/state", false, module + "coordinator/fleet/queue", false},
		{"coordinator/api", false, module + "coordinator/cluster/consensus", false},
		{"coordinator/delivery/policy", false, module + "coordinator/forges/links", false},
		{"coordinator/delivery/policy", false, module + "shared/base/id", false},
		{"coordinator", false, module + "coordinator/runs/engine", true},
		{"coordinator/delivery/merge", false, module + "coordinator/delivery/merge/sequence", true},
		{"coordinator/delivery/pipeline", false, module + "coordinator/delivery/merge/sequence", false},
		{"coordinator/forges/forge/drivers", false, module + "coordinator/forges/forge/github", true},
		{"coordinator/forges/trigger", false, module + "coordinator/forges/forge/github", false},
		{"coordinator/forges/forge/github", false, module + "coordinator/state", false},
		{"agent/fleet/session", false, module + "agent/runs/supervisor", false},
		{"agent/runs/runtime/docker", false, module + "agent/runs/runtime/process", false},
		{"agent/runs/stepinit", false, module + "agent/identity/mask", false},
		{"coordinator/state", false, "math/rand/v2", false},
		{"coordinator/state", false, "net/http", false},
		{"coordinator/state", false, "log/slog", false},
		{"coordinator/state", false, "netip", true},
		{"coordinator/state", true, "os", true},
		{"coordinator/state", false, "github.com/hashicorp/raft", false},
		{"coordinator/state", false, "golang.org/x/sync/errgroup", false},
		{"coordinator/state", false, "github.com/tidwall/btree", true},
		{"coordinator/cluster/consensus", false, "github.com/hashicorp/raft", true},
		{"coordinator/cluster/consensus", false, "github.com/hashicorp/raft-wal", true},
		{"coordinator/fleet/dispatch", false, module + "proto/slipway/v1", true},
		{"coordinator/runs/engine", false, module + "proto/slipway/v1", false},
		{"agent/runs/supervisor", false, "github.com/docker/docker/client", false},
		{"agent/runs/runtime/docker", false, "github.com/docker/docker/client", true},
		{"agent/runs/runtime/docker", false, module + "agent/runs/runtime/runtimetest", false},
		{"agent/runs/runtime/docker", true, module + "agent/runs/runtime/runtimetest", true},
		{"agent/runs/supervisor", false, module + "shared/base/needs", false},
		{"agent/runs/cache", false, "github.com/google/go-cmp/cmp", false},
		{"agent/runs/cache", true, "github.com/google/go-cmp/cmp", true},
		{"agent/runs/cache", true, "github.com/nobody/knows", false},
		{"cmd/slipway", false, module + "agent", true},
		{"cmd/slipway/demo", false, module + "coordinator", true},
		{"cmd/slipway-init", false, module + "agent", false},
	} {
		r := features.RulesOf(tt.folder)
		why := banned(source{folder: tt.folder, test: tt.test}, r, tt.path)
		if (why == "") != tt.ok {
			t.Errorf("%s (test: %t) imports %s: %q; want allowed: %t", tt.folder, tt.test, tt.path, why, tt.ok)
		}
	}
}

func TestImportName(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"package p":                    "",
		"package p\nimport \"time\"":   "time",
		"package p\nimport c \"time\"": "c",
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "p.go", text, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		if got := importName(f, "time"); got != want {
			t.Errorf("%q: time is known as %q, want %q", text, got, want)
		}
	}
}

func TestReceiverName(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"func (t T) m() {}":          "T",
		"func (t *T) m() {}":         "T",
		"func (t *T[K]) m() {}":      "T",
		"func (t *T[K, V]) m() {}":   "T",
		"func (*T[K, V]) Clear() {}": "T",
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\n"+text, 0)
		if err != nil {
			t.Fatal(err)
		}
		fn, ok := f.Decls[0].(*ast.FuncDecl)
		if !ok {
			t.Fatalf("%q is no function", text)
		}
		if got := receiverName(fn.Recv); got != want {
			t.Errorf("%q: receiver %q, want %q", text, got, want)
		}
	}
}
