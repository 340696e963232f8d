package state

import (
	"reflect"
	"testing"
)

// futureOp has the fields that a later level can add.
type futureOp struct {
	Tick
	Rows  []futureRow
	Named map[string]*futureRow
}

type futureRow struct {
	Released string
	Optional string `json:",omitempty" level:"10" optional:"true"`
	Required string `json:",omitempty" level:"11"`
}

func futureOpWith(row futureRow) *futureOp {
	return &futureOp{Rows: []futureRow{{}, row}, Named: map[string]*futureRow{"a": &row}}
}

func TestLevelFollowsContent(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		op   Op
		want int
	}{
		"released fields":        {futureOpWith(futureRow{Released: "r"}), 0},
		"a field in a slice":     {&futureOp{Rows: []futureRow{{Optional: "o"}}}, 10},
		"a field in a map":       {&futureOp{Named: map[string]*futureRow{"a": {Optional: "o"}}}, 10},
		"the highest of several": {futureOpWith(futureRow{Optional: "o", Required: "r"}), 11},
		"a packed workflow":      {&PutWorkflow{Level: 10}, 10},
		"a packed run":           {&RestoreRun{Level: 10}, 10},
		"the op itself":          {&PruneSecrets{}, 3},
	} {
		if got := Needs(c.op); got != c.want {
			t.Errorf("%s needs level %d, want %d", name, got, c.want)
		}
	}
}

func TestWithoutOptional(t *testing.T) {
	t.Parallel()
	full := futureRow{Released: "r", Optional: "o", Required: "r"}
	op := futureOpWith(full)
	if got := WithoutOptional(op, 9); !reflect.DeepEqual(got, futureOpWith(futureRow{Released: "r", Required: "r"})) {
		t.Errorf("at level 9: %+v", got)
	}
	if !reflect.DeepEqual(op, futureOpWith(full)) {
		t.Error("the original was changed")
	}
	if got := WithoutOptional(op, 10); !reflect.DeepEqual(got, op) {
		t.Errorf("at level 10: %+v", got)
	}
}
