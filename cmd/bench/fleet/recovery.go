//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// snapshotLoaded matches the line that a coordinator logs when it starts from a snapshot.
var snapshotLoaded = regexp.MustCompile(`loaded the snapshot.*seconds"?[=:]([0-9.e-]+)`)

// restart measures the time from killing all coordinators until they accept a run again.
func (r *round) restart(ctx context.Context) error {
	r.cluster.killMembers()
	r.term = 0
	began := time.Now()
	if err := r.cluster.start(ctx); err != nil {
		return err
	}
	if err := r.tenants[0].submit(ctx); err != nil {
		return err
	}
	r.RestartSeconds = time.Since(began).Seconds()
	for _, m := range r.cluster.members {
		seconds, err := m.loadSeconds()
		if err != nil {
			return err
		}
		r.LoadSeconds = max(r.LoadSeconds, seconds)
	}
	return r.fleet.acknowledged(ctx)
}

// loadSeconds returns how long the member took to load its snapshot, or 0 if it had none.
func (m *member) loadSeconds() (float64, error) {
	text, err := os.ReadFile(m.log)
	if err != nil {
		return 0, err
	}
	match := snapshotLoaded.FindSubmatch(text)
	if match == nil {
		return 0, nil
	}
	seconds, err := strconv.ParseFloat(string(match[1]), 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", m.log, err)
	}
	return seconds, nil
}

// failover measures the time from killing the leader until its successor has refilled a slot,
// and counts the Raft terms that begin until every agent has been acknowledged again.
func (r *round) failover(ctx context.Context) error {
	if err := r.full(ctx); err != nil {
		return err
	}
	survivor := r.cluster.members[slices.IndexFunc(r.cluster.members, func(m *member) bool { return m != r.leader })]
	r.leader.kill()
	began := time.Now()
	err := during(ctx, func(ctx context.Context) error {
		if err := r.startedMore(ctx, 1); err != nil {
			return err
		}
		r.FailoverSeconds = time.Since(began).Seconds()
		return r.fleet.acknowledged(ctx)
	}, r.finishSteadily)
	if err != nil {
		return err
	}
	client := service(r.cluster, survivor, r.cluster.token, slipwayv1connect.NewClusterServiceClient)
	return await(ctx, func() error {
		status, err := client.GetCluster(ctx, &pb.GetClusterRequest{})
		if err == nil {
			r.FailoverTerms = status.GetTerm() - r.term
		}
		return err
	})
}
