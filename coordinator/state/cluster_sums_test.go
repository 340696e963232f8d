package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A store that applied the entire log and one that started from a snapshot have equal sums, whenever they compute
// them. A store with one different row does not.
func TestSums(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	if s, ok := w.s.Sum(); ok {
		t.Fatalf("a sum before the first is due: %+v", s)
	}
	w.create("r1", def("a"), def("b"))
	w.drive("r1", "a", ci.AttemptRunning)
	late, astray := New(), New()
	for _, s := range []*Store{late, astray} {
		if err := s.Restore(saved(t, w.s)); err != nil {
			t.Fatal(err)
		}
	}
	all := []*Store{w.s, late, astray}
	apply := func(s *Store, index uint64, ops ...Op) {
		t.Helper()
		e := Entry{Stamp: w.stamp()}
		for _, op := range ops {
			e.Commands = append(e.Commands, Command{Actor: user, Op: op})
		}
		s.Apply(index, e)
	}
	var sums [3]Sum
	ask := func(what string, index uint64, who ...int) {
		t.Helper()
		for _, i := range who {
			s, ok := all[i].Sum()
			if !ok || s.Index != index {
				t.Fatalf("%s: store %d has the sum %v of entry %d, want that of %d", what, i, ok, s.Index, index)
			}
			sums[i] = s
		}
	}
	for _, s := range all {
		apply(s, 990, &CreateTenant{Tenant: ci.Tenant{ID: "short"}}, &CreateToken{Token: ci.Token{ID: "t", Hash: "h", User: "u", Role: ci.RoleAdmin}})
		apply(s, 1003, &RevokeToken{ID: "t"})
	}
	ask("the first", 1003, 0, 1, 2)
	if sums[0] != sums[1] || sums[0] != sums[2] {
		t.Fatal("equal states have other sums")
	}
	for i, s := range all {
		tenant := "true"
		if i == 2 {
			tenant = "lie"
		}
		apply(s, 1500, &CreateTenant{Tenant: ci.Tenant{ID: ci.TenantID(tenant)}}, panics{})
		apply(s, 1501, &CreateTenant{Tenant: ci.Tenant{ID: ci.TenantID(tenant)}})
		apply(s, 2000)
		if i == 0 {
			ask("each time", 2000, 0)
		}
		apply(s, 3000, &CreateTenant{Tenant: ci.Tenant{ID: "more"}})
	}
	ask("after all", 3000, 0, 1, 2)
	switch {
	case sums[0] != sums[1]:
		t.Error("the sum depends on when it was asked for")
	case sums[0] == sums[2]:
		t.Error("another state has the same sum")
	}
}
