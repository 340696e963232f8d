// Package awscheck tries the AWS permissions that the configured features need, for `slipway doctor --aws`.
//
// It makes the real calls on temporary objects, buckets and stacks. IAM's policy simulator would
// be faster, but it misjudges service control policies and conditions.
package awscheck

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/aws/awsaccess"
	"github.com/slipway-ci/slipway/coordinator/aws/stacks"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// concurrency stays below CloudFormation's request rate.
	concurrency = 8
	// taskTimeout allows for a stack of queues, each of which takes about a minute to create and to delete.
	taskTimeout = 15 * time.Minute
	// cleanupTimeout bounds a deletion that continues after the check was canceled.
	cleanupTimeout = 10 * time.Second
	// startTimeout covers the moment between an election and the start of Run.
	startTimeout = 5 * time.Second
)

// Config gives a Checker the same paths to AWS that deployments use.
type Config struct {
	View  func() *state.View
	Store *objectstore.S3
	Root  string // s3://bucket/prefix/<cluster id>
	AWS   *awsaccess.Client
	// BucketRole and AgentRole are the coordinator's settings.
	BucketRole, AgentRole string

	IssueToService func(context.Context, service.CloudAccess) (*service.CloudCredentials, error)
	// IssueToAgents is nil without store.agent_sts.
	IssueToAgents  func(context.Context, ci.Pool) (objectstore.Credentials, error)
	CloudFormation func(ctx context.Context, environment string, account service.AWSAccount) (*stacks.CloudFormation, error)
}

// Checker runs one check at a time, because probes have fixed names. Those let a check
// delete what an interrupted one has left.
type Checker struct {
	cfg      Config
	requests chan *check

	starting sync.Mutex // held while Start waits for Run
	mu       sync.Mutex
	latest   *check
}

// check is one pass over all tasks.
type check struct {
	id    string
	tasks []*task
	done  chan struct{}
	err   error // set before done is closed
}

// New returns a Checker, which works while Run does.
func New(cfg Config) *Checker { return &Checker{cfg: cfg, requests: make(chan *check)} }

// Run works until ctx ends. It runs on the leader only.
func (c *Checker) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case next := <-c.requests:
			next.run(ctx)
		}
	}
}

func (k *check) run(ctx context.Context) {
	defer close(k.done)
	var group errgroup.Group
	group.SetLimit(concurrency)
	for _, t := range k.tasks {
		group.Go(func() error {
			limited, cancel := context.WithTimeout(ctx, taskTimeout)
			defer cancel()
			t.run(limited, t)
			return ctx.Err()
		})
	}
	k.err = group.Wait()
}

func (k *check) finished() bool {
	select {
	case <-k.done:
		return true
	default:
		return false
	}
}

func (c *Checker) current() *check {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

// Start starts a check unless one is running, and returns its ID.
func (c *Checker) Start(ctx context.Context) (string, error) {
	c.starting.Lock()
	defer c.starting.Unlock()
	running := c.current()
	if running != nil && !running.finished() {
		return running.id, nil
	}
	next := &check{id: id.New(), tasks: c.plan(c.cfg.View()), done: make(chan struct{})}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	select {
	case c.requests <- next:
	case <-ctx.Done():
		return "", ci.Errorf(ci.Unavailable, "cannot start the check: this coordinator is not the leader; try again")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latest = next
	return next.id, nil
}

// Findings returns what a check has found so far, in a stable order.
func (c *Checker) Findings(checkID string) (findings []Finding, done bool, err error) {
	k := c.current()
	if k == nil || k.id != checkID {
		return nil, false, ci.Errorf(ci.NotFound, "the check is no longer known: the leader has changed, or another check has started; run it again")
	}
	done = k.finished()
	if done && k.err != nil {
		return nil, false, ci.Errorf(ci.Conflict, "a change of the leader interrupted the check; run it again")
	}
	for _, t := range k.tasks {
		findings = append(findings, t.results()...)
	}
	return findings, done, nil
}
