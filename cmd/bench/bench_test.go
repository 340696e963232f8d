package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"
	"time"
)

func TestQuantiles(t *testing.T) {
	t.Parallel()
	var all times
	for i := range 100 {
		all = append(all, time.Duration(100-i)*time.Millisecond)
	}
	if p50, p95 := all.p50(), all.at(0.95); p50 != 51 || p95 != 96 {
		t.Errorf("p50 %v, p95 %v; want 51 and 96", p50, p95)
	}
	if got := (times{}).p50(); got != 0 {
		t.Errorf("of nothing: %v", got)
	}
	if got := (rates{3, 1, 2}).median(); got != 2 {
		t.Errorf("median %v, want 2", got)
	}
}

func TestGoals(t *testing.T) {
	t.Parallel()
	slow := row{Floor: 100, Ours: 65}
	if r := slow.atMost(0.65); !*r.Met || r.Ratio != 0.65 {
		t.Errorf("0.65 of the floor is %+v", r)
	}
	if r := slow.atMost(0.6); *r.Met {
		t.Errorf("0.65 of the floor met a goal of 0.6: %+v", r)
	}
	if r := slow.withRatio(); r.Ratio != 0.65 || r.Goal != "" || r.Met != nil {
		t.Errorf("a row without a goal is %+v", r)
	}
}

// Floor and ours are measured as often, and each comes first as often.
func TestInTurn(t *testing.T) {
	t.Parallel()
	ample := span{time.Now().Add(time.Hour)}
	var order strings.Builder
	one := func(name string) func(context.Context) error {
		return func(context.Context) error { order.WriteString(name); return nil }
	}
	f, o, err := inTurn(t.Context(), ample, 4, one("f"), one("o"))
	if err != nil || len(f) != 4 || len(o) != 4 || order.String() != "of"+"fo"+"of"+"fo"+"of" {
		t.Errorf("%d floors, %d of ours, in the order %s, %v", len(f), len(o), order.String(), err)
	}
	none := span{time.Now()}
	if f, o, err := inTurn(t.Context(), none, 4, one("f"), one("o")); err != nil || len(f) != 1 || len(o) != 1 {
		t.Errorf("with no time left: %d floors, %d of ours, %v; want one each", len(f), len(o), err)
	}
	broken := errors.New("broken")
	if _, _, err := inTurn(t.Context(), ample, 4, one("f"), func(context.Context) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("got %v", err)
	}
}

func TestRate(t *testing.T) {
	t.Parallel()
	n := make(chan bool, 100)
	per, err := rate(t.Context(), 8, 50, func(context.Context) error { n <- true; return nil })
	if err != nil || len(n) != 50 || per <= 0 {
		t.Errorf("%d calls at %v/s, %v", len(n), per, err)
	}
}

func TestReport(t *testing.T) {
	t.Parallel()
	rows := []row{row{Name: "step", Unit: "ms", Floor: 200, Ours: 100, N: 3}.atMost(0.65), {Name: "other", Note: "no engine"}}
	var table, doc bytes.Buffer
	for _, r := range []*report{{out: &table}, {out: &doc, json: true}} {
		r.begin(&bed{})
		for _, w := range rows {
			r.add(w)
		}
		if err := r.end(); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{"200 ms", "100 ms", "0.50x", "<= 0.65x", "reached", "no engine"} {
		if !strings.Contains(table.String(), want) {
			t.Errorf("the table lacks %q:\n%s", want, table.String())
		}
	}
	var got struct{ Rows []row }
	if err := json.Unmarshal(doc.Bytes(), &got); err != nil || len(got.Rows) != 2 || !*got.Rows[0].Met {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestWrongFlags(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"-o", "xml"}, {"-run", "("}, {"-bin", "/nowhere/slipway"}} {
		if err := bench(t.Context(), args); err == nil {
			t.Errorf("%v was taken", args)
		}
	}
}

func TestProc(t *testing.T) {
	t.Parallel()
	p, err := procOf(os.Getpid())
	if err != nil || p.rss < 1<<20 || p.peak < p.rss {
		t.Errorf("got %+v, %v", p, err)
	}
}
