package main_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/features"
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
		{"agent/session", false, module + "coordinator/state", false},
		{"agent/session", true, module + "coordinator/state", false},
		{"coordinator", false, module + "agent", false},
		{"shared/spec", false, module + "agent/runtime", false},
		{"shared/spec", false, module + "shared/expr", true},
		{"shared/spec", false, module + "internal/base/glob", true},
		{"shared/spec", false, module + "internal/cluster/batch", false},
		{"internal/cluster/batch", false, module + "shared/lifecycle", true},
		{"internal/cluster/batch", true, module + "agent/mask", false},
		{"internal/base/glob", false, module + "shared/ci", false},
		{"shared/spec", false, module + "internal/base/unlisted", true},
		{"shared/spec", false, module + "internal/workflow/unlisted", false},
		{"agent/internal/data/unlisted", false, module + "internal/data/volumesync", true},
		{"agent/internal/runs/unlisted", false, module + "internal/data/volumesync", false},
		{"shared/ci", false, module + "shared/id", false},
		{"shared/ci", false, "github.com/oklog/ulid/v2", false},
		{"shared/id", false, "github.com/oklog/ulid/v2", true},
		{"coordinator/engine", false, module + "coordinator/scheduler", false},
		{"coordinator/scheduler", false, module + "coordinator/queue", true},
		{"coordinator/api", false, module + "coordinator/pipeline", true},
		{"coordinator/pipeline", false, module + "coordinator/links", true},
		{"coordinator/trigger", false, module + "coordinator/pipeline", false},
		{"coordinator/trigger", false, module + "coordinator/submit", true},
		{"coordinator/submit", false, module + "coordinator/links", false},
		{"coordinator/consensus", false, module + "coordinator/submit", false},
		{"coordinator/state", false, module + "coordinator/queue", false},
		{"coordinator/api", false, module + "coordinator/consensus", false},
		{"coordinator/policy", false, module + "coordinator/links", false},
		{"coordinator/policy", false, module + "shared/id", false},
		{"coordinator", false, module + "coordinator/engine", true},
		{"coordinator/merge", false, module + "coordinator/merge/sequence", true},
		{"coordinator/pipeline", false, module + "coordinator/merge/sequence", false},
		{"coordinator/forge/drivers", false, module + "coordinator/forge/github", true},
		{"coordinator/trigger", false, module + "coordinator/forge/github", false},
		{"coordinator/forge/github", false, module + "coordinator/state", false},
		{"agent/session", false, module + "agent/supervisor", false},
		{"agent/runtime/docker", false, module + "agent/runtime/process", false},
		{"agent/stepinit", false, module + "agent/mask", false},
		{"coordinator/state", false, "math/rand/v2", false},
		{"coordinator/state", false, "net/http", false},
		{"coordinator/state", false, "log/slog", false},
		{"coordinator/state", false, "netip", true},
		{"coordinator/state", true, "os", true},
		{"coordinator/state", false, "github.com/hashicorp/raft", false},
		{"coordinator/state", false, "golang.org/x/sync/errgroup", false},
		{"coordinator/state", false, "github.com/tidwall/btree", true},
		{"coordinator/consensus", false, "github.com/hashicorp/raft", true},
		{"coordinator/consensus", false, "github.com/hashicorp/raft-wal", true},
		{"coordinator/dispatch", false, module + "proto/slipway/v1", true},
		{"coordinator/engine", false, module + "proto/slipway/v1", false},
		{"agent/supervisor", false, "github.com/docker/docker/client", false},
		{"agent/runtime/docker", false, "github.com/docker/docker/client", true},
		{"agent/runtime/docker", false, module + "agent/runtime/runtimetest", false},
		{"agent/runtime/docker", true, module + "agent/runtime/runtimetest", true},
		{"agent/supervisor", false, module + "shared/needs", false},
		{"agent/cache", false, "github.com/google/go-cmp/cmp", false},
		{"agent/cache", true, "github.com/google/go-cmp/cmp", true},
		{"agent/cache", true, "github.com/nobody/knows", false},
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
