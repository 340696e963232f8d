//go:build linux

package main

import (
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"text/tabwriter"
	"time"
)

// figures holds everything that was measured.
type figures struct {
	Results  []result `json:"results"`
	History  history  `json:"history,omitzero"`
	LogBytes logBytes `json:"raft_bytes_per_long_step,omitzero"`
	Goals    []goal   `json:"goals"`
}

// result holds the figures of one size. Memory is the leader's.
type result struct {
	size
	SubmitRate      float64     `json:"submits_per_second"`
	SubmitCPU       float64     `json:"cpu_ms_per_submit"`
	Nomad           *comparison `json:"nomad,omitempty"`
	FillRate        float64     `json:"fill_placements_per_second"`
	Saturated       placements  `json:"saturated"`
	Steady          placements  `json:"steady"`
	IdleCores       float64     `json:"idle_cores"`
	IdleWait        latency     `json:"idle_wait"`
	SingleWait      latency     `json:"idle_wait_one_coordinator"`
	BusyWait        latency     `json:"busy_wait"`
	FloodWait       latency     `json:"flood_wait"`
	HeapPerRun      int64       `json:"heap_bytes_per_queued_run"`
	Heap            int64       `json:"heap_bytes"`
	Resident        int64       `json:"resident_bytes"`
	SnapshotBytes   int64       `json:"snapshot_bytes"`
	SnapshotSeconds float64     `json:"snapshot_seconds"`
	RestartSeconds  float64     `json:"restart_seconds"`
	LoadSeconds     float64     `json:"snapshot_load_seconds"`
	FailoverTerms   uint64      `json:"failover_elections"`
	FailoverSeconds float64     `json:"failover_seconds"`
	Elections       uint64      `json:"unplanned_elections"`
	Repeats         int64       `json:"repeated_attempts"`
}

// usage is what a phase took, and how many steps started in it.
type usage struct {
	elapsed, cpu, leaderCPU time.Duration
	started                 int64
}

func (u usage) rate() float64 { return float64(u.started) / u.elapsed.Seconds() }

// placements describes a phase in which each started step replaced a finished one.
type placements struct {
	Rate      float64 `json:"placements_per_second"`
	CPU       float64 `json:"cpu_ms_per_placement"` // of all three coordinators
	LeaderCPU float64 `json:"leader_cpu_ms_per_placement"`
}

func (u usage) placements() placements {
	n := float64(max(u.started, 1))
	return placements{u.rate(), millis(u.cpu) / n, millis(u.leaderCPU) / n}
}

type latency struct {
	P50 float64 `json:"p50_ms"`
	P95 float64 `json:"p95_ms"`
}

func percentiles(all []time.Duration) latency {
	if len(all) == 0 {
		return latency{}
	}
	slices.Sort(all)
	return latency{millis(all[len(all)/2]), millis(all[len(all)*95/100])}
}

func (l latency) String() string { return fmt.Sprintf("%.1f / %.1f", l.P50, l.P95) }

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

// goal is a figure with its limit.
type goal struct {
	Name   string  `json:"name"`
	Value  float64 `json:"value"`
	Target string  `json:"target"`
	Met    bool    `json:"met"`
}

func atMost(name string, value, limit float64) goal {
	return goal{name, value, fmt.Sprint("at most ", limit), value <= limit}
}

func atLeast(name string, value, limit float64) goal {
	return goal{name, value, fmt.Sprint("at least ", limit), value >= limit}
}

func goals(f figures) []goal {
	all := []goal{
		atMost("resident memory with history, MiB", f.History.peak(), 1024),
		atMost("Raft bytes of a ten-minute step / those of -base", f.LogBytes.Current/f.LogBytes.Base, 0.3),
	}
	results := f.Results
	if len(results) > 1 {
		small := results[0]
		large := results[len(results)-1]
		all = append(all,
			atMost("CPU per placement, largest / smallest size, saturated", large.Saturated.CPU/small.Saturated.CPU, 2.5),
			atMost("CPU per placement, largest / smallest size, steady", large.Steady.CPU/small.Steady.CPU, 2),
			atMost("failover, largest / smallest size", large.FailoverSeconds/small.FailoverSeconds, 2),
			atMost("restart, largest / smallest size", large.RestartSeconds/small.RestartSeconds, float64(large.Queued)/float64(small.Queued)),
			atMost("restart / loading its snapshot, largest size", large.RestartSeconds/large.LoadSeconds, 3))
	}
	for _, r := range results {
		at := fmt.Sprintf("%d agents: ", r.Agents)
		all = append(all,
			atMost(at+"elections after the leader was killed", float64(r.FailoverTerms), 1),
			atMost(at+"live heap per queued run, KiB", float64(r.HeapPerRun)/1024, 3),
			atMost(at+"median wait with / without a flood", r.FloodWait.P50/r.BusyWait.P50, 2))
		if r.Nomad != nil {
			all = append(all, atLeast("submits / Nomad's, median round", r.Nomad.ratio(), 5))
		}
	}
	// A phase that did not run leaves its figures zero.
	return slices.DeleteFunc(all, func(g goal) bool { return g.Value == 0 || math.IsNaN(g.Value) || math.IsInf(g.Value, 0) })
}

func reportSizes(out io.Writer, results []result) {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	always := func(name, format string, value func(result) any) {
		fmt.Fprint(w, name)
		for _, r := range results {
			fmt.Fprintf(w, "\t"+format, value(r))
		}
		fmt.Fprintln(w)
	}
	row := func(name, format string, value func(result) any) {
		if !reflect.ValueOf(value(results[0])).IsZero() { // else its phase did not run
			always(name, format, value)
		}
	}
	row("Agents", "%d", func(r result) any { return r.Agents })
	row("Tenants", "%d", func(r result) any { return r.Tenants })
	row("Queued steps", "%d", func(r result) any { return r.Queued })
	row("Submits per second", "%.0f", func(r result) any { return r.SubmitRate })
	row("  CPU of all coordinators for each, ms", "%.2f", func(r result) any { return r.SubmitCPU })
	row("Placements per second, filling the fleet", "%.0f", func(r result) any { return r.FillRate })
	row("Placements per second, saturated", "%.0f", func(r result) any { return r.Saturated.Rate })
	row("  CPU of all coordinators for each, ms", "%.2f", func(r result) any { return r.Saturated.CPU })
	row("  the leader's part, ms", "%.2f", func(r result) any { return r.Saturated.LeaderCPU })
	row("Placements per second, steady", "%.0f", func(r result) any { return r.Steady.Rate })
	row("  CPU of all coordinators for each, ms", "%.2f", func(r result) any { return r.Steady.CPU })
	row("  the leader's part, ms", "%.2f", func(r result) any { return r.Steady.LeaderCPU })
	row("CPU of all coordinators while idle, cores", "%.2f", func(r result) any { return r.IdleCores })
	row("Submit to start on an idle fleet, p50 / p95 ms", "%s", func(r result) any { return r.IdleWait })
	row("  with one coordinator", "%s", func(r result) any { return r.SingleWait })
	row("  on a full fleet", "%s", func(r result) any { return r.BusyWait })
	row("  while another tenant floods the queue", "%s", func(r result) any { return r.FloodWait })
	row("Leader's live heap per queued run, bytes", "%d", func(r result) any { return r.HeapPerRun })
	row("Leader's live heap, MiB", "%d", func(r result) any { return r.Heap >> 20 })
	row("Leader's resident memory, MiB", "%d", func(r result) any { return r.Resident >> 20 })
	row("Snapshot size, MiB", "%.1f", func(r result) any { return float64(r.SnapshotBytes) / (1 << 20) })
	row("Snapshot time, s", "%.1f", func(r result) any { return r.SnapshotSeconds })
	row("Restart of all coordinators, s", "%.1f", func(r result) any { return r.RestartSeconds })
	always("  loading the snapshot, slowest member, s", "%.1f", func(r result) any { return r.LoadSeconds })
	row("Leader killed, until the next placement, s", "%.1f", func(r result) any { return r.FailoverSeconds })
	row("  elections until all agents are back", "%d", func(r result) any { return r.FailoverTerms })
	always("Unplanned elections", "%d", func(r result) any { return r.Elections })
	always("Repeated attempts", "%d", func(r result) any { return r.Repeats })
	w.Flush()
	if c := results[0].Nomad; c != nil {
		fmt.Fprintf(out, "\nSubmits per second in alternating rounds: Slipway %.0f, Nomad %.0f\n", c.Slipway, c.Nomad)
	}
}

func report(out io.Writer, f figures) {
	if len(f.Results) > 0 {
		reportSizes(out, f.Results)
	}
	if f.History.Runs > 0 {
		fmt.Fprintf(out, "\nPeak resident MiB in each tenth of %d runs: %d; final live heap: %d MiB\n", f.History.Runs, f.History.Resident, f.History.Heap)
	}
	if f.LogBytes.Current > 0 {
		fmt.Fprintf(out, "\nRaft bytes of a ten-minute step: %.0f; with -base: %.0f\n", f.LogBytes.Current, f.LogBytes.Base)
	}
	fmt.Fprintln(out)
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	for _, g := range f.Goals {
		verdict := "MISSED"
		if g.Met {
			verdict = "met"
		}
		fmt.Fprintf(w, "%s\t%.2f\t%s\t%s\n", g.Name, g.Value, g.Target, verdict)
	}
	w.Flush()
}
