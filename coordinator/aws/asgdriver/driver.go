// Package asgdriver is the scale.Resizer for an EC2 Auto Scaling group.
//
// AWS must never choose an instance to terminate, because it does not know which ones run steps. The
// driver therefore protects the instances from scale-in before it lowers the desired capacity, and
// never lowers it below the number of instances that stay.
package asgdriver

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxProtected is the limit of one SetInstanceProtection call.
	maxProtected = 50
	// describeLag is how long a group's description may omit a termination.
	describeLag = 15 * time.Second
)

// Driver manages one group. It is not safe for concurrent use.
type Driver struct {
	api API
	// resizedAt is AWS's time of the latest Resize or, before that, of the first description.
	resizedAt time.Time
	// AWS lowers the desired capacity for each termination request, also for a repeated one. These
	// are the instances whose request it has accepted, and the times of requests with an unknown result.
	terminated map[string]bool
	uncertain  map[string]time.Time
}

var _ scale.Resizer = (*Driver)(nil)

// New returns a driver. It does not call AWS.
func New(api API) *Driver {
	return &Driver{api: api, terminated: map[string]bool{}, uncertain: map[string]time.Time{}}
}

// describe returns the group's instances, including the terminations that AWS does not show yet.
func (d *Driver) describe(ctx context.Context) (census, error) {
	group, err := d.api.Describe(ctx)
	if err != nil {
		return census{}, err
	}
	if d.resizedAt.IsZero() {
		d.resizedAt = group.at
	}
	c := censusOf(group.Instances, d.terminated)
	c.desired = int(aws.ToInt32(group.DesiredCapacity))
	maps.DeleteFunc(d.terminated, func(id string, _ bool) bool { return !slices.Contains(c.leaving, id) })
	maps.DeleteFunc(d.uncertain, func(_ string, at time.Time) bool { return time.Since(at) >= describeLag })
	return c, nil
}

// List changes nothing. It reads the scaling activities only while instances are missing.
func (d *Driver) List(ctx context.Context) (scale.Listing, error) {
	c, err := d.describe(ctx)
	if err != nil {
		return scale.Listing{}, err
	}
	listing := scale.Listing{Machines: slices.Concat(c.staying, c.leaving), Leaving: c.leaving, Desired: c.desired}
	if c.desired <= len(c.staying) {
		return listing, nil
	}
	activities, err := d.api.Activities(ctx)
	if err != nil {
		return scale.Listing{}, err
	}
	listing.Refusal = refusal(activities, d.resizedAt)
	listing.Retrying = listing.Refusal != "" && !isLasting(listing.Refusal)
	return listing, nil
}

// Resize sets the desired capacity.
func (d *Driver) Resize(ctx context.Context, machines int) error {
	c, err := d.describe(ctx)
	if err != nil {
		return err
	}
	if machines < c.desired {
		// An instance may have been launched since the list, and has no protection until it is in service.
		machines = max(machines, min(len(c.staying), c.desired))
		err = d.protect(ctx, c.unprotected)
		if err != nil {
			return err
		}
	}
	at, err := d.api.SetCapacity(ctx, int32(machines))
	if err != nil {
		return err
	}
	d.resizedAt = at
	return nil
}

// Stop terminates an instance if it is a member of this group: the call itself names no group.
func (d *Driver) Stop(ctx context.Context, machine string) error {
	c, err := d.describe(ctx)
	if err != nil {
		return err
	}
	if !slices.Contains(c.staying, machine) {
		return nil
	}
	if !d.uncertain[machine].IsZero() {
		return ci.Errorf(ci.Conflict, "AWS has not confirmed the termination of %s; the request is repeated after %s", machine, describeLag)
	}
	err = d.protect(ctx, c.unprotected)
	if err != nil {
		return err
	}
	// With a surplus, the desired capacity already excludes this instance.
	decrement := c.desired >= len(c.staying)
	err = d.api.terminate(ctx, machine, decrement)
	switch {
	case err == nil, isUnknownInstance(err):
		d.terminated[machine] = true
		return nil
	case !isRejection(err):
		d.uncertain[machine] = time.Now()
	}
	return err
}

func (d *Driver) protect(ctx context.Context, instances []string) error {
	for batch := range slices.Chunk(instances, maxProtected) {
		err := d.api.Protect(ctx, batch...)
		if err != nil {
			return err
		}
	}
	return nil
}
