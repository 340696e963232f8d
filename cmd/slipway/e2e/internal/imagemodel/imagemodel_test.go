package imagemodel

import (
	"reflect"
	"testing"
)

var testHosts = []Host{{"one", true}, {"classic", false}, {"two", true}}

// The end-to-end test fails if it misses a kind, so that must not depend on the seed.
func TestLongPlansCoverEveryKind(t *testing.T) {
	for seed := range uint64(50) {
		covered := map[string]bool{}
		for _, round := range Generate(seed, testHosts, Long) {
			for _, run := range round.Runs {
				if run.Fault == "" {
					addKinds(covered, run)
				}
			}
		}
		for _, kind := range Kinds() {
			if !covered[kind] {
				t.Errorf("seed %d has no %s", seed, kind)
			}
		}
	}
}

func addKinds(covered map[string]bool, run *Run) {
	for _, step := range run.Steps {
		for _, op := range step.Ops {
			for _, kind := range op.Kinds {
				covered[kind] = true
			}
		}
	}
}

func TestSeedDecidesThePlan(t *testing.T) {
	files := func(seed uint64) (all []map[string]string) {
		for _, run := range Generate(seed, testHosts, Short)[0].Runs {
			repository, workflow := run.Repository("client", "")
			repository["workflow"] = workflow
			all = append(all, repository)
		}
		return all
	}
	first := files(1)
	if !reflect.DeepEqual(first, files(1)) {
		t.Error("one seed has two plans")
	}
	if reflect.DeepEqual(first, files(2)) {
		t.Error("two seeds have one plan")
	}
}
