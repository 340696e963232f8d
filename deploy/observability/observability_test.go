// Package observability holds what is shipped for Prometheus and Grafana. It is here to
// be checked by their own code, as `promtool check rules` does and by Grafana's schema.
package observability

import (
	"encoding/json"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
)

func TestAlerts(t *testing.T) {
	t.Parallel()
	groups, errs := rulefmt.ParseFile("alerts.yaml", false, model.UTF8Validation, parser.NewParser(parser.Options{}), slog.Default())
	for _, err := range errs {
		t.Error(err)
	}
	if groups == nil || len(groups.Groups) == 0 || len(groups.Groups[0].Rules) == 0 {
		t.Error("there are no rules")
	}
}

// The rules' engine would add most of Prometheus to this module, so its own tool evaluates them.
func TestAlertsFire(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("promtool"); err != nil {
		const missing = "promtool is not installed; Debian has it in the package prometheus"
		if os.Getenv("SLIPWAY_NO_SKIP") != "" {
			t.Fatal(missing)
		}
		t.Skip(missing)
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "alerts_test.yaml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestDashboard(t *testing.T) {
	t.Parallel()
	cog.NewRuntime().RegisterDataqueryVariant(prometheus.VariantConfig())
	cog.NewRuntime().RegisterPanelcfgVariant(stat.VariantConfig())
	cog.NewRuntime().RegisterPanelcfgVariant(timeseries.VariantConfig())
	text, err := os.ReadFile("dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var d dashboard.Dashboard
	// Without a fault it returns an error all the same, an empty one.
	if err := d.UnmarshalJSONStrict(text); err != nil && err.Error() != "" {
		t.Errorf("it is not of Grafana's schema: %v", err)
	}
	if err := d.Validate(); err != nil {
		t.Error(err)
	}

	var raw struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &raw); err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, p := range raw.Panels {
		for _, target := range p.Targets {
			found++
			// Grafana puts its variables in before it asks.
			if _, err := parser.NewParser(parser.Options{}).ParseExpr(strings.ReplaceAll(target.Expr, "$__rate_interval", "5m")); err != nil {
				t.Errorf("panel %s: %v", p.Title, err)
			}
		}
	}
	if found == 0 {
		t.Error("no panel asks for anything")
	}
}
