package main_test

import (
	"go/ast"
	"go/types"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/features"
)

// sameHost lists the code whose transports reach only their own host, or have pings of their own.
var sameHost = []string{
	"agent/gateway/*", "agent/instance/hosting_httpcheck.go", "agent/internal/builds/engineapi/*", "agent/internal/builds/engines/*",
	"agent/internal/builds/grpccall/*", "agent/proxy/instance.go", "agent/runtime/docker/mirror.go", "cmd/slipway/bench/*",
	"cmd/slipway/doctor/host.go", "cmd/slipway/internal/base/cli/devuser.go", "cmd/slipway/internal/builds/builder/registry.go",
	"cmd/slipway/internal/builds/dockerclient/*", "cmd/slipway/internal/onboarding/demo/*", "internal/actions/jobendpoint/*",
	"shared/needs/*",
}

// checkTransports finds the HTTP transports that would not notice a dead connection.
func checkTransports(t *testing.T, tr *tree) {
	for _, s := range tr.sources {
		if s.test || features.RulesOf(s.folder).Helper || matches(s.path(), sameHost) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			var bare bool
			switch n := n.(type) {
			case *ast.CallExpr:
				return types.ExprString(n.Fun) != "httptransport.New"
			case *ast.CompositeLit:
				bare = n.Type != nil && types.ExprString(n.Type) == "http.Transport"
			case *ast.SelectorExpr:
				bare = n.Sel.Name == "DefaultTransport"
			}
			if bare {
				t.Errorf("%s: pass this transport to httptransport.New", tr.fset.Position(n.Pos()))
			}
			return true
		})
	}
}
