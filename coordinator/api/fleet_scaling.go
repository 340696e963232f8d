package api

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Scaling is what the API needs for pools that scale.
type Scaling interface {
	// CheckDriver returns an error if a group's driver cannot work. It changes nothing.
	CheckDriver(context.Context, *scale.Group) error
	// CheckProgram returns an error if a driver's program does not exist. It does not run the program.
	CheckProgram(name string) error
	Forecast(*state.View) (scale.Forecast, bool)
}

const driverCheckTimeout = 20 * time.Second

// ScalePool creates a group, or changes the settings that the request has.
func (s fleetService) ScalePool(ctx context.Context, req *pb.ScalePoolRequest) (*pb.ScalePoolResponse, error) {
	_, err := s.findPool(ctx, req.GetPool())
	if err != nil {
		return nil, err
	}
	g := &scale.Group{Pool: req.GetPool(), Name: cmp.Or(req.GetGroup(), scale.DefaultGroup)}
	if req.GetSettings().GetCommand()+req.GetSettings().GetAsg() == "" {
		g.Name = s.groupName(g.Pool, req.GetGroup())
	}
	old := state.ScalingOf(s.a.cfg.Store.View()).Group(g.Key())
	g.Spec, err = mergeScaleSettings(old, cmp.Or(req.GetSettings(), &pb.ScaleSettings{}), req.GetClearTags())
	err = cmp.Or(scale.CheckName(g.Name), err)
	if err != nil {
		return nil, err
	}
	// A group must be able to shrink while its driver is broken.
	if old == nil || old.Driver != g.Driver || g.Max > old.Max {
		check, cancel := context.WithTimeout(ctx, driverCheckTimeout)
		defer cancel()
		err = s.a.cfg.Scaling.CheckDriver(check, g)
		if err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, driverField(g), "cannot use the driver of group %s: %s", g.Key(), err.Error())
		}
	}
	changed, err := s.a.save(ctx, &state.PutScaleGroup{Pool: g.Pool, Group: g.Name, Spec: g.Spec})
	if err != nil {
		return nil, err
	}
	view := s.scalingView(ctx)
	return &pb.ScalePoolResponse{Group: view.group(cmp.Or(view.Group(g.Key()), g)), Changed: changed}, nil
}

func driverField(g *scale.Group) string {
	if g.Kind() == scale.AutoScaling {
		return "asg"
	}
	return "command"
}

// mergeScaleSettings lays a request over a group's settings, or over the defaults if old is nil.
func mergeScaleSettings(old *scale.Group, in *pb.ScaleSettings, clearTags bool) (scale.Spec, error) {
	spec := scale.Spec{Idle: scale.DefaultIdle, JoinTimeout: scale.DefaultJoinTimeout, Shape: scale.Shape{Queues: []string{scale.DefaultQueue}}}
	if old != nil {
		spec = old.Spec
	} else if in.Max == nil {
		return spec, ci.FieldErrorf(ci.Invalid, "max", "a new group needs --max, and --command or --asg; `slipway pool show` lists the existing groups")
	}
	if in.GetCommand() != "" {
		spec.Driver = scale.Driver{}
	}
	if in.GetAsg() != "" {
		spec.Command = ""
	}
	if in.GetSingleUse() {
		spec.Slots = 1
	}
	spec.Command = *cmp.Or(in.Command, &spec.Command)
	spec.ASG = *cmp.Or(in.Asg, &spec.ASG)
	spec.Role = *cmp.Or(in.AwsRole, &spec.Role)
	spec.Region = *cmp.Or(in.AwsRegion, &spec.Region)
	spec.SingleUse = *cmp.Or(in.SingleUse, &spec.SingleUse)
	setScaled(&spec.Min, in.Min, 1)
	setScaled(&spec.Max, in.Max, 1)
	setScaled(&spec.Spare, in.Spare, 1)
	setScaled(&spec.Slots, in.Slots, 1)
	setScaled(&spec.MilliCPU, in.Cpus, 1000)
	setScaled(&spec.Memory, in.Memory, 1)
	setScaled(&spec.Idle, in.IdleSeconds, time.Second)
	setScaled(&spec.JoinTimeout, in.JoinTimeoutSeconds, time.Second)
	if len(in.GetQueues()) > 0 {
		spec.Queues = slices.Compact(slices.Sorted(slices.Values(in.GetQueues())))
	}
	if len(in.GetTags()) > 0 || clearTags {
		spec.Tags = in.GetTags()
	}
	return spec, cmp.Or(checkTags(spec.Tags), spec.Check())
}

// setScaled stores an optional number in a unit. A number without an integer form becomes -1, which no setting allows.
func setScaled[T ~int | ~int64, N int32 | float64](to *T, number *N, unit T) {
	if number == nil {
		return
	}
	value := math.Round(float64(*number) * float64(unit))
	*to = -1
	if math.Abs(value) < math.MaxInt64/2 {
		*to = T(value)
	}
}

// UnscalePool retires a group's hosts, after which the group is deleted.
func (s fleetService) UnscalePool(ctx context.Context, req *pb.UnscalePoolRequest) (*pb.UnscalePoolResponse, error) {
	name := s.groupName(req.GetPool(), req.GetGroup())
	key := scale.KeyOf(req.GetPool(), name)
	hosts := state.ScalingOf(s.a.cfg.Store.View()).Hosts(key)
	err := s.a.propose(ctx, "", &state.RemoveScaleGroup{Group: key, Abandon: req.GetAbandon()})
	if err != nil {
		return nil, err
	}
	res := &pb.UnscalePoolResponse{Group: name}
	for _, h := range hosts {
		res.Hosts = append(res.Hosts, cmp.Or(h.Machine, h.ID))
	}
	return res, nil
}

// groupName returns the group that a request means: the one that it names, or the pool's only one.
func (s fleetService) groupName(pool, requested string) string {
	groups := state.ScalingOf(s.a.cfg.Store.View()).GroupsOf(pool)
	if len(groups) == 1 {
		return cmp.Or(requested, groups[0].Name)
	}
	return cmp.Or(requested, scale.DefaultGroup)
}

// RefreshPool makes the present hosts of a pool's groups outdated.
func (s fleetService) RefreshPool(ctx context.Context, req *pb.RefreshPoolRequest) (*pb.RefreshPoolResponse, error) {
	_, err := s.findPool(ctx, req.GetPool())
	if err != nil {
		return nil, err
	}
	err = scale.CheckName(cmp.Or(req.GetGroup(), scale.DefaultGroup))
	if err != nil {
		return nil, err
	}
	err = s.a.propose(ctx, req.GetIdempotencyKey(), &state.RefreshScaleGroups{Pool: req.GetPool(), Group: req.GetGroup()})
	if err != nil {
		return nil, err
	}
	res := &pb.RefreshPoolResponse{}
	view := s.scalingView(ctx)
	for _, g := range view.GroupsOf(req.GetPool()) {
		if !g.Removing && g.Name == cmp.Or(req.GetGroup(), g.Name) {
			res.Groups = append(res.Groups, view.group(g))
		}
	}
	return res, nil
}

// GetPoolScaling returns the groups of one pool, or of all that the caller sees.
func (s fleetService) GetPoolScaling(ctx context.Context, req *pb.GetPoolScalingRequest) (*pb.GetPoolScalingResponse, error) {
	res := &pb.GetPoolScalingResponse{}
	if req.GetPool() != "" {
		pool, err := s.findPool(ctx, req.GetPool())
		if err != nil {
			return nil, err
		}
		res.Pool = wire.Pool(pool, s.a.agentsIn()[pool.Name])
	}
	view := s.scalingView(ctx)
	for _, g := range view.Groups() {
		selected := req.GetPool() == "" || req.GetPool() == g.Pool
		if selected && view.who.seesPool(view.v.Pool(g.Pool)) {
			res.Groups = append(res.Groups, view.group(g))
		}
	}
	return res, nil
}

func (s fleetService) findPool(ctx context.Context, name string) (*ci.Pool, error) {
	pool := s.a.cfg.Store.View().Pool(name)
	if name == "" || !s.a.cfg.Caller(ctx).seesPool(pool) {
		return nil, ci.FieldErrorf(ci.NotFound, "pool", "there is no pool %q; `slipway pool ls` lists the pools, and `slipway pool create` adds one", name)
	}
	return pool, nil
}

func (c Caller) seesPool(p *ci.Pool) bool { return p != nil && (p.Shared || c.sees(p.Tenant)) }

func (s fleetService) scalingView(ctx context.Context) scalingView {
	view := newScalingView(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx))
	if len(view.Groups()) > 0 {
		view.forecast, _ = s.a.cfg.Scaling.Forecast(view.v) // empty in the first moment of a term
	}
	return view
}
