package api

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestUsageAndFlakyTests(t *testing.T) {
	t.Parallel()
	const get, rank = "UsageService/GetUsage", "UsageService/RankFlakyTests"
	b := newFixture(t)
	lacks := func(body, text string) {
		t.Helper()
		if strings.Contains(body, text) {
			t.Errorf("the answer has %s: %s", text, body)
		}
	}
	first := b.reported(`<failure message="hush"/>`)
	lacks(b.answer("ada", rank, `{}`, "unreadable report"), "racy")
	b.reported("")
	lacks(b.answer("ada", rank, `{}`, `"name":"racy","flaky_runs":1,"runs":2`, string(first.ID)), "steady")
	lacks(b.answer("ada", rank, `{"name":"other"}`), "racy")
	lacks(b.answer("ada", get, `{"by":"agent"}`, `"agent":"builder"`, `"attempts":2`, `"failure_rate":1`), "memory_unused")
	b.answer("ada", get, `{"by":"tenant","workflow":"main"}`, `"attempts":2`)
	lacks(b.answer("ada", get, `{"workflow":"other"}`, "days"), `"attempts":2`)
	lacks(b.answer("ada", get, `{"until":"yesterday"}`, `"until":"2`), `"attempts":2`)
	lacks(b.answer("ada", rank, `{"until":"yesterday"}`), "racy")
	b.answer("ada", get, `{"until":"3h"}`, "invalid_argument", "whole UTC days")
	b.answer("ada", get, `{"by":"color"}`, "use tenant, workflow, step or agent")

	b.as("vic", ci.RoleViewer, ci.DefaultTenant)
	lacks(b.answer("vic", rank, `{}`, "hidden from viewers"), "racy")
	b.as("sue", ci.RoleAdmin, "shop")
	lacks(b.answer("sue", rank, `{}`), "racy")
	lacks(b.answer("sue", get, `{"by":"agent"}`, "days"), "builder")

	b.bucket.Down(true)
	b.answer("ada", get, `{}`, "unavailable", "cannot read the usage history")
}
