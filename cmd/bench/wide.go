package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"
	"time"
)

// wideGroup is a set of operations whose costs depend on one size.
type wideGroup struct {
	name, unit   string
	usual, quick int
	docker       bool
	// measure brings the fleet to a size, and records its operations. It is called again with ten times the size.
	measure func(ctx context.Context, w *wideRound) error
}

var wideGroups = []wideGroup{
	{name: "logs", unit: "MB", usual: 10, quick: 2, measure: wideLogs},
	{name: "follow", unit: "steps", usual: 100, quick: 20, measure: wideFollow},
	{name: "artifacts", unit: "files", usual: 1000, quick: 100, measure: wideArtifacts},
	{name: "sources", unit: "sources", usual: 5000, quick: 500, measure: wideSources},
	{name: "caches", unit: "files", usual: 2000, quick: 200, measure: wideCaches},
	{name: "registry", unit: "tags", usual: 50, quick: 10, measure: wideRegistry},
	{name: "services", unit: "services", usual: 3, quick: 1, docker: true, measure: wideServices},
	{name: "history", unit: "runs", usual: 5000, quick: 200, measure: wideHistory},
}

// cost is what one operation takes of the CLI, the coordinator, the agents and their steps together.
type cost struct {
	CPU    float64 `json:"cpu_seconds"`
	Memory int64   `json:"memory_bytes"` // the peak of the largest process
	// Requests and Bytes are those of the bucket. APIBytes are the compressed responses to a page's calls.
	Requests int64 `json:"bucket_requests"`
	Bytes    int64 `json:"bucket_bytes"`
	APIBytes int64 `json:"api_bytes,omitempty"`
	// Plain is the CPU time of plain tools for the same work, or 0.
	Plain float64 `json:"plain_cpu_seconds,omitempty"`
}

// wideRow is one operation at both sizes.
type wideRow struct {
	Name    string `json:"name"`
	Size    string `json:"size"`
	Usual   cost   `json:"usual"`
	Tenfold cost   `json:"tenfold"`
	// Ratio compares the tenfold cost with what Against names.
	Ratio   float64 `json:"ratio"`
	Against string  `json:"against"`

	linear bool // the work itself grows with the size
}

// minCPU is the resolution of /proc, below which a ratio means nothing.
const minCPU = 0.01

// rate sets the ratio: against plain tools, or else against the growth that the work explains.
func (r *wideRow) rate() {
	switch {
	case r.Tenfold.Plain > 0:
		r.Ratio, r.Against = r.Tenfold.CPU/max(r.Tenfold.Plain, minCPU), "plain tools"
	case r.linear:
		r.Ratio, r.Against = r.Tenfold.CPU/max(10*r.Usual.CPU, minCPU), "10x usual"
	default:
		r.Ratio, r.Against = r.Tenfold.CPU/max(r.Usual.CPU, minCPU), "usual"
	}
}

// wideRound is one group at one size.
type wideRound struct {
	*wideFleet
	group    wideGroup
	size     int
	previous int    // the size of the first round, or 0 in that
	dir      string // empty at the start of the round
	rows     *[]*wideRow
}

// operation is one row of a round.
type operation struct {
	name   string
	run    func(context.Context) error
	plain  string // a shell script that does the same work in the round's directory
	linear bool
	repeat int // for the resolution of a cheap one; the default is once
}

func (w *wideRound) measure(ctx context.Context, operations ...operation) error {
	for _, op := range operations {
		c, err := w.costOf(ctx, max(op.repeat, 1), op.run)
		if err == nil && op.plain != "" {
			var plain time.Duration
			plain, err = w.shell(ctx, op.plain)
			c.Plain = plain.Seconds()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", op.name, err)
		}
		w.record(op, c)
	}
	return nil
}

func (w *wideRound) record(op operation, c cost) {
	i := slices.IndexFunc(*w.rows, func(r *wideRow) bool { return r.Name == op.name })
	if i < 0 {
		*w.rows = append(*w.rows, &wideRow{Name: op.name, Usual: c, linear: op.linear})
		return
	}
	row := (*w.rows)[i]
	row.Tenfold, row.Size = c, fmt.Sprint(w.size, " ", w.group.unit)
	row.rate()
}

func benchWide(ctx context.Context, b *bed) error {
	var rows []*wideRow
	var failures error
	for _, g := range wideGroups {
		switch {
		case !b.run.MatchString(g.name) || ctx.Err() != nil:
		case g.docker && b.engine == nil:
			fmt.Fprintf(os.Stderr, "leaving out %s, because no Docker engine answers: %v\n", g.name, b.noEngine)
		default:
			fmt.Fprintln(os.Stderr, "measuring", g.name)
			err := measureGroup(ctx, b, g, &rows)
			if err != nil {
				failures = errors.Join(failures, fmt.Errorf("cannot measure %s: %w", g.name, err))
			}
		}
	}
	rows = slices.DeleteFunc(rows, func(r *wideRow) bool { return r.Size == "" })
	return errors.Join(printWide(os.Stdout, rows, b.output == "json"), failures, ctx.Err())
}

// measureGroup uses a new fleet, so that no group pays for the history of another.
func measureGroup(ctx context.Context, b *bed, g wideGroup, rows *[]*wideRow) (err error) {
	f, err := startWideFleet(ctx, b, g)
	defer func() { err = errors.Join(err, f.stop()) }()
	usual, previous := b.times(g.usual, g.quick), 0
	for _, size := range []int{usual, 10 * usual} {
		w := &wideRound{wideFleet: f, group: g, size: size, previous: previous, rows: rows}
		if err == nil {
			w.dir, err = os.MkdirTemp(f.home, "round-")
		}
		if err == nil {
			err = g.measure(ctx, w)
		}
		previous = size
	}
	return err
}

// printWide prints the worst ratio first.
func printWide(out io.Writer, rows []*wideRow, asJSON bool) error {
	slices.SortStableFunc(rows, func(a, b *wideRow) int { return cmp.Compare(b.Ratio, a.Ratio) })
	if asJSON {
		return json.NewEncoder(out).Encode(rows)
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "OPERATION\tTENFOLD SIZE\tRATIO\tAGAINST\tCPU S\tPLAIN CPU S\tMEMORY MIB\tREQUESTS\tBUCKET KB\tAPI KB")
	for _, r := range rows {
		both := func(format string, of func(cost) float64) string {
			if of(r.Usual)+of(r.Tenfold) == 0 {
				return "-"
			}
			return fmt.Sprintf(format+" / "+format, of(r.Usual), of(r.Tenfold))
		}
		fmt.Fprintf(table, "%s\t%s\t%.1fx\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", r.Name, r.Size, r.Ratio, r.Against,
			both("%.2f", func(c cost) float64 { return c.CPU }),
			both("%.2f", func(c cost) float64 { return c.Plain }),
			both("%.0f", func(c cost) float64 { return float64(c.Memory >> 20) }),
			both("%.0f", func(c cost) float64 { return float64(c.Requests) }),
			both("%.0f", func(c cost) float64 { return float64(c.Bytes) / 1000 }),
			both("%.1f", func(c cost) float64 { return float64(c.APIBytes) / 1000 }))
	}
	fmt.Fprintln(table, "\nEach pair is the usual size, and ten times that.")
	return table.Flush()
}
