package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"time"
)

// row is a line of the table. Floor and Ours are in Unit; Ratio is Ours over Floor.
type row struct {
	Name  string  `json:"name"`
	Unit  string  `json:"unit"`
	Floor float64 `json:"floor,omitempty"` // p50; 0: there is none
	Ours  float64 `json:"ours"`            // p50
	P95   float64 `json:"p95,omitempty"`   // of ours, where it matters
	Ratio float64 `json:"ratio,omitempty"`
	Goal  string  `json:"goal,omitempty"`
	Met   *bool   `json:"met,omitempty"` // whether the goal was reached
	N     int     `json:"n"`
	Note  string  `json:"note,omitempty"`
}

// withRatio fills in the ratio of a row that has a floor.
func (r row) withRatio() row {
	r.Ratio = r.Ours / r.Floor
	return r
}

// atMost sets a goal for the ratio and says whether it was reached.
func (r row) atMost(ratio float64) row {
	r = r.withRatio()
	met := r.Ratio <= ratio
	r.Goal, r.Met = fmt.Sprintf("<= %gx", ratio), &met
	return r
}

// report prints rows as they come.
type report struct {
	out   io.Writer
	json  bool
	rows  []row
	began time.Time
}

const layout = "%-40s %10s %10s %8s  %-13s %5s  %s\n"

func (r *report) begin(b *bed) {
	r.began = time.Now()
	if r.json {
		return
	}
	engine := "no Docker"
	if b.engine != nil {
		engine = "Docker " + b.engine.version
	}
	load, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		load = []byte("unknown")
	}
	fmt.Fprintf(r.out, "%d cores, %s, load %s; p50 of floor and ours, measured in turn\n\n",
		runtime.NumCPU(), engine, strings.Join(strings.Fields(string(load))[:1], " "))
	fmt.Fprintf(r.out, layout, "WHAT", "FLOOR", "OURS", "RATIO", "GOAL", "N", "")
}

func (r *report) add(w row) {
	r.rows = append(r.rows, w)
	if r.json {
		return
	}
	cell := func(v float64) string {
		return short(v) + " " + w.Unit
	}
	ratio, floor := "-", "-"
	if w.Floor != 0 {
		floor = cell(w.Floor)
	}
	if w.Ratio != 0 {
		ratio = fmt.Sprintf("%.2fx", w.Ratio)
	}
	var notes []string
	if w.Met != nil {
		notes = append(notes, map[bool]string{true: "reached", false: "MISSED"}[*w.Met])
	}
	if w.P95 != 0 {
		notes = append(notes, "p95 "+short(w.P95)+" "+w.Unit)
	}
	if w.Note != "" {
		notes = append(notes, w.Note)
	}
	n := "-"
	if w.N > 0 {
		n = fmt.Sprint(w.N)
	}
	goal := w.Goal
	if goal == "" {
		goal = "-"
	}
	ours := "-"
	if w.Unit != "" {
		ours = cell(w.Ours)
	}
	fmt.Fprintf(r.out, layout, w.Name, floor, ours, ratio, goal, n, strings.Join(notes, ", "))
}

func (r *report) end() error {
	if r.json {
		enc := json.NewEncoder(r.out)
		enc.SetIndent("", "  ")
		return enc.Encode(map[string]any{"rows": r.rows, "seconds": time.Since(r.began).Seconds()})
	}
	_, err := fmt.Fprintf(r.out, "\ntook %s\n", time.Since(r.began).Round(time.Second))
	return err
}

// short gives three digits or so.
func short(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	default:
		return fmt.Sprintf("%.2f", v)
	}
}
