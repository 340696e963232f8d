package scale

import (
	"context"
	"slices"
)

// Machines is what every driver does. Each call may be repeated, and returns when its context ends.
// An error of kind ci.Unavailable, such as throttling, is retried without counting against the group.
type Machines interface {
	List(ctx context.Context) (Listing, error)
	// Stop destroys a machine. It succeeds if the machine is already gone or leaving.
	Stop(ctx context.Context, machine string) error
}

// Starter is a driver that starts each machine under a name that the scaler chooses.
// It is called concurrently, but never for the same machine.
type Starter interface {
	Machines
	Start(ctx context.Context, machine, joinToken string) error
}

// Resizer is a driver that is given a number of machines, and names them itself. All that it lists belong
// to the group. Its calls are never concurrent, and its Stop lowers the number by one.
type Resizer interface {
	Machines
	// Resize follows a List. It must never stop a machine.
	Resize(ctx context.Context, machines int) error
}

// Listing is a driver's account of what exists.
type Listing struct {
	Machines []string
	// The other fields are a Resizer's.

	// Leaving are those of Machines that are being terminated or taken out of service, and no longer count towards Desired.
	Leaving []string
	Desired int
	// Refusal is why the machines that the latest Resize asked for have not come. With Retrying, the
	// cloud may still deliver them, for example in another zone.
	Refusal  string
	Retrying bool
}

// Match returns the changes that give each listed machine a host: an open request if there is one,
// and otherwise a new host. It fails or delays the requests that the driver has refused.
func Match(hosts []*Host, listing Listing, newID func(machine string) string) (changes []Change) {
	known := map[string]bool{}
	var open []*Host
	for _, h := range hosts {
		known[h.Machine] = true
		if h.open() {
			open = append(open, h)
		}
	}
	slices.SortStableFunc(open, func(a, b *Host) int { return a.Since.Compare(b.Since) })
	for _, machine := range listing.Machines {
		if known[machine] || slices.Contains(listing.Leaving, machine) {
			continue
		}
		known[machine] = true
		c := Change{Action: Attach, Host: newID(machine), Reason: "the driver lists it, although it was not requested"}
		if len(open) > 0 {
			c = open[0].Change(Attach, "")
			open = open[1:]
		}
		c.Machine = machine
		changes = append(changes, c)
	}
	for _, h := range open {
		switch {
		case listing.Refusal == "":
		case !listing.Retrying:
			changes = append(changes, h.Fail(Stop, listing.Refusal))
		case h.Shortage == "":
			changes = append(changes, h.Change(Delay, listing.Refusal))
		}
	}
	return changes
}

// open reports whether the host is a request that a Resizer has not filled yet.
func (h *Host) open() bool { return h.Machine == "" && h.State == Starting }

// Size returns the number to give a Resizer: the machines that stay, and the open requests that the maximum allows.
func Size(g *Group, hosts []*Host, listing Listing) int {
	open := 0
	for _, h := range hosts {
		if h.open() {
			open++
		}
	}
	allowed := max(g.Limit()-len(listing.Machines), 0)
	return len(listing.Machines) - len(listing.Leaving) + min(open, allowed)
}
