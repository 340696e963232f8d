package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

var policy = Policy{Voters: 5, Stabilise: 10 * time.Second, DeadAfter: 5 * time.Minute, Promote: true}

// scenes are written as "id[@zone][flags]": v a voter, m a non-voter that keeps
// up, y one that does so only since a second, s a stranger, d silent for ten
// minutes, q for ten seconds, R removed by a person, M moved, U not verified.
func nodes(t *testing.T, text string) []Node {
	t.Helper()
	var all []Node
	for _, word := range strings.Fields(text) {
		name, flags, _ := strings.Cut(word, ":")
		id, zone, _ := strings.Cut(name, "@")
		n := Node{ID: id, Zone: zone, Addr: id + ":1", Known: id + ":1", Member: true, Verified: true}
		for _, f := range flags {
			switch f {
			case 'v':
				n.Voter, n.Stable = true, time.Hour
			case 'm':
				n.Stable = time.Hour
			case 'y':
				n.Stable = time.Second
			case 's':
				n.Member, n.Known = false, ""
			case 'd':
				n.Silent, n.Stable, n.Verified = 10*time.Minute, 0, false
			case 'q':
				n.Silent, n.Stable, n.Verified = 10*time.Second, 0, false
			case 'R':
				n.Removed = true
			case 'M':
				n.Addr = id + ":2"
			case 'U':
				n.Verified = false
			default:
				t.Fatalf("%s: no flag %c", word, f)
			}
		}
		all = append(all, n)
	}
	return all
}

func TestNext(t *testing.T) {
	t.Parallel()
	one := policy
	one.Promote = false
	for _, c := range []struct {
		name, scene, want string
		p                 Policy
	}{
		{"alone", "a:v", "", policy},
		{"three as they should be", "a@1:v b@2:v c@3:v", "", policy},
		{"a stranger becomes a non-voter", "a:v b:s", "add b", policy},
		{"one that only gossip believes stays outside", "a:v b:sU", "", policy},
		{"one that was removed stays outside", "a:v b:sR", "", policy},
		{"two voters are worth less than one", "a:v b:m", "", policy},
		{"two at once make three", "a:v b:m c:m", "promote b", policy},
		{"and then the other", "a:v b:v c:m", "promote c", policy},
		{"not before it is stable", "a:v b:v c:y", "", policy},
		{"a fourth waits", "a:v b:v c:v d:m", "", policy},
		{"a fifth makes both vote", "a:v b:v c:v d:m e:m", "promote d", policy},
		{"no more than the policy says", "a:v b:v c:v d:m e:m", "", Policy{Voters: 3, Stabilise: time.Second, DeadAfter: time.Minute, Promote: true}},
		{"never a sixth", "a:v b:v c:v d:v e:v f:m g:m", "", policy},
		{"a leader with the timings of one promotes nobody", "a:v b:m c:m", "", one},
		{"but adds", "a:v b:s", "add b", one},

		{"from the zone without a voter", "a@1:v b@2:v c@1:m d@3:m", "promote d", policy},
		{"a zone must not become indispensable", "a@1:v b@2:v c@3:v d@1:m e@1:m", "", policy},
		{"two of different zones may", "a@1:v b@2:v c@3:v d@1:m e@2:m", "promote d", policy},
		{"a crowded zone gives one up: first the new one", "a@1:v b@1:v c@2:v d@3:m", "promote d", policy},
		{"then not the leader, but its neighbour", "a@1:v b@1:v c@2:v d@3:v", "demote b", policy},
		{"and it stays so", "a@1:v b@1:m c@2:v d@3:v", "", policy},
		{"no swap that changes nothing", "a@1:v b@1:v c@2:v d@2:m", "", policy},
		{"no zones, no swaps", "a:v b:v c:v d:m", "", policy},

		{"a dead non-voter goes", "a:v b:d", "remove b", policy},
		{"a dead one of three stays: as many may fail as with two", "a:v b:v c:vd", "", policy},
		{"its replacement comes first", "a:v b:v c:vd d:m", "promote d", policy},
		{"then it goes", "a:v b:v c:vd d:v", "remove c", policy},
		{"a dead one of five goes", "a:v b:v c:v d:v e:vd", "remove e", policy},
		{"and leaves four, of which one steps back", "a:v b:v c:v d:v", "demote d", policy},
		{"unless a fifth is on its way", "a:v b:v c:v d:v e:y", "", policy},
		{"two dead of five: what is left is a quorum", "a:v b:v c:v d:vd e:vd", "remove d", policy},
		{"nobody goes while too few would be left", "a:v b:v c:vq d:vd e:vd", "", policy},
		{"one that is only quiet stays", "a:v b:v c:v d:v e:vq", "", policy},
		{"the leader is never dead", "a:vd b:v c:v", "", policy},

		{"one whom a person removed goes", "a:v b:v c:vR", "remove c", policy},
		{"even of two", "a:v b:vR", "remove b", policy},
		{"but not with the quorum", "a:v b:vq c:vR", "", policy},
		{"a non-voter always", "a:v b:vq c:v d:mR", "remove d", policy},
		{"one that moved is told to raft", "a:v b:vM c:v", "move b", policy},
		{"nobody believes it unasked", "a:v b:vMU c:v", "", policy},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			all := nodes(t, c.scene)
			for range 2 { // the order in which they are seen does not matter
				got := ""
				if ch, ok := Next("a", all, c.p); ok {
					got = fmt.Sprint(ch.Action, " ", ch.Node.ID)
					if ch.Why == "" {
						t.Error("no reason")
					}
				}
				if got != c.want {
					t.Errorf("%s: got %q, want %q", c.scene, got, c.want)
				}
				slices.Reverse(all)
			}
		})
	}
}

// TestNextComesToRest: wherever it begins, the changes end, at no zone that is
// indispensable if that can be, and never with less than three live voters where
// there were three.
//
//test:norace // slow, and without goroutines
func TestNextComesToRest(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for seed := range 20000 {
		r := uint32(seed)*2654435761 + 1
		draw := func(n uint32) uint32 {
			r ^= r << 13
			r ^= r >> 17
			r ^= r << 5
			return r % n
		}
		var all []Node
		for i := range 1 + draw(7) {
			n := Node{ID: string(rune('a' + i)), Addr: "x", Zone: fmt.Sprint(draw(4)), Verified: true, Member: draw(3) > 0, Stable: time.Hour}
			n.Voter = i == 0 || n.Member && draw(2) > 0
			n.Member = n.Member || n.Voter
			if i > 0 && draw(5) == 0 {
				n.Silent, n.Verified, n.Stable = time.Hour, false, 0
			}
			all = append(all, n)
		}
		rest(t, seed, all)
	}
}

func rest(t *testing.T, seed int, all []Node) {
	t.Helper()
	start := fmt.Sprint(all)
	alive := func() (n int) {
		for _, m := range all {
			if m.Voter && m.Silent == 0 {
				n++
			}
		}
		return n
	}
	before, steps := alive(), 0
	for {
		c, ok := Next("a", all, policy)
		if !ok {
			break
		}
		if steps++; steps > 40 {
			t.Fatalf("seed %d: never at rest: %s, now %v", seed, start, all)
		}
		i := slices.IndexFunc(all, func(n Node) bool { return n.ID == c.Node.ID })
		switch c.Action {
		case Add:
			all[i].Member, all[i].Known = true, all[i].Addr
		case Move:
			all[i].Known = all[i].Addr
		case Promote:
			all[i].Voter = true
		case Demote:
			all[i].Voter = false
		case Remove:
			all[i].Voter, all[i].Member = false, false
		}
		if c.Action != Add && c.Node.ID == "a" {
			t.Fatalf("seed %d: %s of the leader", seed, c.Action)
		}
	}
	if now := alive(); now < min(before, fewest) || now > policy.Voters && before <= policy.Voters {
		t.Fatalf("seed %d: %d live voters became %d: %s", seed, before, now, start)
	}
}

func TestTakenAddressBlocksNoOtherChange(t *testing.T) {
	t.Parallel()
	all := nodes(t, "a:v b:v c:vq d:s e:s")
	all[3].Addr = all[2].Known
	c, _ := Next("a", all, policy)
	if c.Action != Add || c.Node.ID != "e" {
		t.Errorf("got %+v, want to add e", c)
	}
}
