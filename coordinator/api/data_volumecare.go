package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/data/backups"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// UndoVolume swaps a volume with a retained copy.
func (b backupService) UndoVolume(ctx context.Context, req *pb.UndoVolumeRequest) (*pb.UndoVolumeResponse, error) {
	v := b.a.cfg.Store.View()
	ref, tenant, err := b.findVolume(ctx, v, req.GetTenant(), req.GetVolume())
	if err != nil {
		return nil, err
	}
	respond := func(volume *service.Volume) *pb.UndoVolumeResponse {
		return &pb.UndoVolumeResponse{Volume: ref.Key.String() + "/" + volume.Mount(), Agent: volume.AgentName}
	}
	if err := b.a.claimKey(ctx, tenant, keysOfData); err != nil {
		return nil, err
	}
	// A repeated request must not swap the volumes back.
	done, _ := v.Key(tenant, req.GetIdempotencyKey())
	for _, volume := range v.VolumesOf(ref.Key) {
		if volume.ID == done {
			return respond(volume), nil
		}
	}
	chosen := v.Volume(ref.Key, ref.Name)
	if chosen == nil || (chosen.Retained == nil && !chosen.Superseded) {
		copies := state.DataOf(v).Retained(ref)
		i := slices.IndexFunc(copies, func(c *service.Volume) bool { return !c.Retained.Unproven && c.Tenant == tenant })
		if i < 0 {
			return nil, ci.FieldErrorf(ci.NotFound, "volume", "volume %s has no retained copy; see `slipway volume ls`", ref)
		}
		chosen = copies[i]
	}
	copies, _ := state.DataOf(v).PlanUndo(chosen.ID) // the op reports any obstacle
	if slices.ContainsFunc(append(copies, chosen), func(c *service.Volume) bool { return c.Retained != nil && c.Retained.Guarded }) {
		if err := b.needAdmin(ctx, tenant, ref, "the service was guarded when the copy was replaced"); err != nil {
			return nil, err
		}
	}
	if req.GetConfirm() != ref.String() {
		return nil, ci.FieldErrorf(ci.Invalid, "confirm", "an undo replaces the volume's data; confirm it with %s", ref)
	}
	return respond(chosen), b.a.propose(ctx, req.GetIdempotencyKey(), &state.UndoVolume{Copy: chosen.ID})
}

// findData returns a service whose instances the caller may restart, and whose data they may read.
func (b backupService) findData(ctx context.Context, v *state.View, req serviceRequest) (*service.Service, error) {
	s, err := b.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	if err := b.needAdmin(ctx, s.Tenant, s.Key, state.DataOf(v).WhyPrivate(s.Tenant, s.Key)); err != nil {
		return nil, err
	}
	return s, b.a.checkRestart(ctx, s)
}

// MoveService starts a move for the service's own volumes, and one for each database. It checks all before it starts one.
func (b backupService) MoveService(ctx context.Context, req *pb.MoveServiceRequest) (*pb.MoveServiceResponse, error) {
	v := b.a.cfg.Store.View()
	s, err := b.findData(ctx, v, req)
	if err != nil {
		return nil, err
	}
	var to ci.AgentID
	if req.GetAgent() != "" {
		a, err := findAgent(v, b.a.cfg.Caller(ctx), req.GetAgent())
		if err != nil {
			return nil, err
		}
		to = a.ID
	}
	if err := b.a.claimKey(ctx, s.Tenant, keysOfData); err != nil {
		return nil, err
	}
	ops, err := planMoves(v, s, to, req.GetIdempotencyKey())
	if err != nil {
		return nil, err
	}
	res := &pb.MoveServiceResponse{}
	for _, op := range ops {
		op.Identity, err = backups.NewKey(ctx, b.a.cfg.Vault, s.Tenant, op.ID)
		if err != nil {
			return nil, err
		}
		started, err := b.start(ctx, op, op.ID)
		if err != nil {
			return nil, err
		}
		res.Moves = append(res.Moves, started)
	}
	return res, nil
}

// planMoves sends all volumes to the host that the first move gets.
func planMoves(v *state.View, s *service.Service, to ci.AgentID, idempotencyKey string) (ops []*state.StartMove, err error) {
	data := state.DataOf(v)
	keys := []service.Key{s.Key}
	for _, row := range data.DatabasesOf(s.Key) {
		keys = append(keys, row.Key)
	}
	keys = slices.DeleteFunc(keys, func(k service.Key) bool { return len(data.HostsOf(k)) == 0 })
	if len(keys) == 0 {
		return nil, ci.Errorf(ci.Invalid, "%s has no volumes; its instances move when their agent is drained", s.Key)
	}
	for _, key := range keys {
		op := &state.StartMove{ID: transferID("move", service.VolumeRef{Key: key}, s.Tenant, idempotencyKey), Key: key, To: to}
		move := data.Transfer(op.ID)
		if move == nil {
			others := slices.DeleteFunc(data.HostsOf(key), func(id ci.AgentID) bool { return id == to })
			if len(others) == 0 {
				continue
			}
			if len(others) > 1 {
				return nil, ci.Errorf(ci.Conflict, "the volumes of %s are on several hosts; first move them to one of those", key)
			}
			op.From = others[0]
			move, err = data.PlanMove(op)
		}
		if err != nil {
			return nil, err
		}
		to = move.Agent
		op.To = to
		ops = append(ops, op)
	}
	return ops, nil
}

// RotateDatabasePassword replaces a database's password.
func (b backupService) RotateDatabasePassword(
	ctx context.Context, req *pb.RotateDatabasePasswordRequest,
) (*pb.RotateDatabasePasswordResponse, error) {
	v := b.a.cfg.Store.View()
	s, err := b.findData(ctx, v, req)
	if err != nil {
		return nil, err
	}
	if err := service.CheckName("resource", req.GetResource()); err != nil {
		return nil, err
	}
	if err := v.CheckRestart(s); err != nil && b.a.cfg.Caller(ctx).roleIn(s.Tenant) != ci.RoleAdmin {
		return nil, err
	}
	if err := b.a.claimKey(ctx, s.Tenant, keysOfData); err != nil {
		return nil, err
	}
	key := s.Key.Companion(req.GetResource())
	op := &state.RotateDatabasePassword{ID: transferID("password", service.VolumeRef{Key: key}, s.Tenant, req.GetIdempotencyKey()), Key: key}
	op.Live = true
	database := cmp.Or(state.DataOf(v).Database(key), &state.Database{Key: key}) // the op refuses an unknown one
	op.Password, err = b.a.cfg.Vault.Seal(ctx, s.Tenant, database.PasswordPurpose(), []byte(rand.Text()))
	if err != nil {
		return nil, err
	}
	if err := b.a.propose(ctx, "", op); err != nil {
		return nil, err
	}
	restart := b.a.cfg.Store.View().DeploymentByID(s.Key, op.ID)
	if restart == nil {
		return nil, ci.Errorf(ci.Conflict, "service %s was removed while it was being restarted", s.Key)
	}
	return &pb.RotateDatabasePasswordResponse{Deployment: int32(restart.Number)}, nil
}
