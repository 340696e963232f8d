package search

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// finds reports whether a query finds a run, and fails if the signatures would miss it.
func finds(t *testing.T, s *state.RunSummary, text string) bool {
	t.Helper()
	q, err := Parse(text)
	if err != nil {
		return false
	}
	words, index, proposed := appendRunWords(nil, s), newSignatures(0), false
	index.add(s.ID, words)
	index.candidates(q.terms, func(ci.RunID) bool { proposed = true; return true })
	if q.matches(words) && !proposed {
		t.Errorf("%q matches, but the run is not a candidate", text)
	}
	return q.matches(words)
}

func TestWords(t *testing.T) {
	s := &state.RunSummary{
		ID: "01k5r3yq7m0000000t8vz9w2xe", Workflow: "ci", Number: 120, Repo: "acme/shop", Branch: "fix/PAY-7_cents", PullRequest: 45,
		SHA: "3f9c2ab" + strings.Repeat("0", 33),
		Change: &ci.Change{
			Subject: "Round refunds (#88): Überweisung, 返金を修正", Title: "Internationalizationalizing totals", Author: "Ada Lovelace",
		},
	}
	for _, text := range []string{
		"round", "REF", "refunds round", "überw", "返金", "ada", "totals", "internationalizationali", "acme/shop", "fix/pay-7_cents", "pay 7",
		"3f9c", "3F9C2AB", s.SHA, string(s.ID), "8vz9w2xe", "ci#120", "ci 120", "#45", "#88", "refunds:",
	} {
		if !finds(t, s, text) {
			t.Errorf("%q finds nothing", text)
		}
	}
	for _, text := range []string{
		"funds", "round off", "3f9", "3f9d", "01k5", "ci#12", "#4", "internationalizationalx", "*", ".*", "", strings.Repeat("round ", 50),
	} {
		if finds(t, s, text) {
			t.Errorf("%q finds the run", text)
		}
	}
}

func FuzzASubjectFindsItsRun(f *testing.F) {
	f.Add("Fix #12 İstanbul e\u0301 \xff", "#1")
	f.Fuzz(func(t *testing.T, subject, other string) {
		s := &state.RunSummary{ID: "r", Change: &ci.Change{Subject: subject}}
		if q, _ := Parse(subject); len(q.terms) > 0 && !finds(t, s, subject) {
			t.Errorf("%q does not find itself", subject)
		}
		finds(t, s, other)
	})
}

func TestSignaturesGrow(t *testing.T) {
	index := newSignatures(0)
	var want []ci.RunID
	for i := range 300 {
		id := ci.RunID(fmt.Sprint(i))
		if index.add(id, appendWords(nil, []string{"odd", "even"}[1-i%2])); i%2 == 0 {
			want = slices.Insert(want, 0, id)
		}
	}
	var got []ci.RunID
	index.candidates([]string{"even"}, func(id ci.RunID) bool { got = append(got, id); return true })
	if !slices.Equal(got, want) {
		t.Errorf("the candidates are %v", got)
	}
}
