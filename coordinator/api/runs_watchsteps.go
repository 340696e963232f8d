package api

import (
	"encoding/binary"
	"hash/maphash"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// sentStepsBytes holds a thousand versions of a run with 1,000 steps.
	sentStepsBytes = 8 << 20
	// maxKnownVersions is how many of a request's versions are looked up.
	maxKnownVersions = 16
)

// sentSteps remembers which steps recent WatchRun responses had, so that the next ones can omit those that are
// unchanged. It compares the rendered steps, because their wait reasons are not in the state.
type sentSteps struct {
	seed   maphash.Seed
	hashes *memcache.Cache[string, []uint64] // of each step, by version
}

func newSentSteps() *sentSteps {
	return &sentSteps{seed: maphash.MakeSeed(), hashes: memcache.New[string, []uint64](sentStepsBytes)}
}

// omitKnown sets the response's version. It removes the unchanged steps if it remembers one of the known versions.
func (s *sentSteps) omitKnown(res *pb.WatchRunResponse, known []string) error {
	steps := res.GetRun().GetSteps()
	hashes := make([]uint64, len(steps))
	var all, ids maphash.Hash
	all.SetSeed(s.seed)
	ids.SetSeed(s.seed)
	var buf []byte
	for i, step := range steps {
		var err error
		buf, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(buf[:0], step)
		if err != nil {
			return err
		}
		hashes[i] = maphash.Bytes(s.seed, buf)
		_, _ = all.Write(binary.LittleEndian.AppendUint64(buf[:0], hashes[i])) // a hash never fails
		_, _ = ids.WriteString(step.GetId() + "\x00")
	}
	// A version serves only for the same run with the same steps, so that a client can merge by ID.
	shape := res.GetRun().GetId() + strconv.FormatUint(ids.Sum64(), 36) + "/"
	res.StepsVersion = strconv.FormatUint(all.Sum64(), 36)
	defer s.hashes.Put(shape+res.GetStepsVersion(), hashes, 256+8*len(hashes))
	for _, version := range known[:min(len(known), maxKnownVersions)] {
		sent, ok := s.hashes.Get(shape + version)
		if !ok {
			continue
		}
		for i := range steps {
			if sent[i] == hashes[i] {
				steps[i] = nil
			}
		}
		res.Run.Steps = slices.DeleteFunc(steps, func(step *pb.Step) bool { return step == nil })
		res.StepsBase = version
		break
	}
	return nil
}
