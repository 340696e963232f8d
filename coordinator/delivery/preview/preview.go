// Package preview lists what a change would do. The change is applied to a Copy of the state, and the
// effects are the differences between the two states, so no action needs its own list of consequences.
package preview

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxRows bounds the effects that a preview lists by name.
const maxRows = 200

// Copy stands in for the store and the Raft log during one preview. It is not safe for concurrent use.
type Copy struct {
	// Pipelines reads and writes the copy, and starts no runs.
	Pipelines *pipeline.Service

	original *state.View
	current  *state.View
	now      time.Time
}

// NewCopy returns a copy of a state. Its pipeline reads repositories as cfg says, and the fields of cfg that write are replaced.
func NewCopy(v *state.View, cfg pipeline.Config) *Copy {
	c := &Copy{original: v, current: v, now: time.Now()}
	cfg.Store = c
	cfg.Proposer = c
	cfg.Now = func() time.Time { return c.now } // a soak time must not differ between the two states
	cfg.Submit = func(context.Context, submit.Request) (submit.Result, error) {
		return submit.Result{}, ci.Errorf(ci.Unavailable, "a preview starts no run")
	}
	if cfg.Client == nil {
		cfg.Client = func(context.Context, *ci.Repo) (forge.Forge, error) {
			return nil, ci.Errorf(ci.Unsupported, "this server reads no repositories for previews")
		}
	}
	c.Pipelines = pipeline.New(cfg)
	return c
}

// View returns the state with the commands that were proposed so far.
func (c *Copy) View() *state.View { return c.current }

// Watch returns a watcher that never fires, because nothing changes a copy in the background.
func (c *Copy) Watch() *state.Watcher { return state.New().Watch() }

// Propose applies a command to the copy, or returns the error with which the cluster would refuse it.
func (c *Copy) Propose(_ context.Context, cmd state.Command) (uint64, error) {
	next, err := state.Simulate(c.current, cmd.Actor, c.now, cmd.Op)
	if err != nil {
		return 0, err
	}
	c.current = next
	return next.Index(), nil
}

// ProposeAll applies commands in order, and returns the error of each.
func (c *Copy) ProposeAll(ctx context.Context, cmds []state.Command) []error {
	errs := make([]error, len(cmds))
	for i, cmd := range cmds {
		_, errs[i] = c.Propose(ctx, cmd)
	}
	return errs
}

// Effects returns what the proposed commands do, most urgent first. It only counts the effects
// on a tenant that is not visible. The empty tenant stands for the cluster.
func (c *Copy) Effects(ctx context.Context, visible func(ci.TenantID) bool) []state.Dependent {
	d := c.compare(visible)
	d.all(ctx, c, d.before.OpenPromotions())
	return d.result()
}

func (d *diff) all(ctx context.Context, c *Copy, open []*promotion.Promotion) {
	d.services()
	d.promotions(ctx, c, open)
	d.repositories()
	d.hosts()
	d.environments()
	d.tenants()
	d.users()
}

// GateEffects returns only the effects on the promotions that the proposed commands leave pending.
func (c *Copy) GateEffects(ctx context.Context, visible func(ci.TenantID) bool) []state.Dependent {
	d := c.compare(visible)
	d.promotions(ctx, c, d.after.OpenPromotions())
	return d.result()
}

// diff collects the differences between two states.
type diff struct {
	before  *state.View
	after   *state.View
	now     time.Time
	visible func(ci.TenantID) bool

	named  []state.Dependent
	hidden []state.Dependent
	// dropped collects the dropped gates of a plan, and is nil in other previews.
	dropped *diff
}

func (c *Copy) compare(visible func(ci.TenantID) bool) *diff {
	return &diff{before: c.original, after: c.current, now: c.now, visible: visible}
}

func (d *diff) add(tenant ci.TenantID, effect state.Effect, kind, name, format string, args ...any) {
	row := state.Dependent{Effect: effect, Kind: kind, Name: name, Detail: ci.Cut(fmt.Sprintf(format, args...), 600)}
	if d.visible(tenant) {
		d.named = append(d.named, row)
	} else {
		d.hidden = append(d.hidden, row)
	}
}

func (d *diff) result() []state.Dependent {
	state.SortDependents(d.named)
	listed := min(len(d.named), maxRows)
	rows := slices.Concat(d.named[:listed], count(d.named[listed:], "the list is too long to name them"), count(d.hidden, "in other tenants"))
	state.SortDependents(rows)
	return rows
}

// count returns one row for each effect and kind, with the number of objects in place of their names.
func count(rows []state.Dependent, detail string) (groups []state.Dependent) {
	names := map[state.Dependent]map[string]bool{}
	for _, row := range rows {
		group := state.Dependent{Effect: row.Effect, Kind: row.Kind, Detail: detail}
		if names[group] == nil {
			names[group] = map[string]bool{}
			groups = append(groups, group)
		}
		names[group][row.Name] = true
	}
	for i, group := range groups {
		groups[i].Name = fmt.Sprintf("(%d more)", len(names[group]))
	}
	return groups
}

// without returns the elements of list that others lacks.
func without[T comparable](list, others []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return slices.Contains(others, x) })
}

func listOrNone(list []string) string { return cmp.Or(strings.Join(list, ", "), "none") }
