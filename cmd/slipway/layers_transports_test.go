package main_test

import (
	"go/ast"
	"go/types"
	"testing"

	"github.com/slipway-ci/slipway/cmd/testrun/features"
)

// sameHost lists the code whose transports reach only their own host, or have pings of their own.
var sameHost = []string{
	"agent/builds/dockerproxy/*", "agent/runs/gateway/*", "agent/hosting/instance/hosting_httpcheck.go", "agent/builds/engineapi/*", "agent/builds/engines/*",
	"agent/builds/grpcclient/*", "agent/network/proxy/instance.go", "agent/runs/runtime/docker/mirror.go", "cmd/bench/*",
	"cmd/slipway/fleet/doctor/host.go", "cmd/slipway/base/cli/devuser.go", "agent/builds/builder/registry.go",
	"agent/builds/dockerclient/*", "cmd/slipway/onboarding/demo/*", "shared/actions/jobendpoint/*",
	"shared/base/needs/*",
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
