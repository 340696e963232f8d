package gateway

import (
	"context"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/toolserver"
	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// finishPoll is how long one call waits for the uploads of tool caches. It is below callTimeout.
const finishPoll = 10 * time.Second

// ToolCaches asks for the sockets of an attempt's tool caches.
type ToolCaches struct {
	Grants []ci.ToolCacheGrant `json:"grants"`
	Prefix string              `json:"prefix"` // of the tenant's caches in the bucket
	Hits   string              `json:"hits"`   // directory that receives the files of Go's hits
	Token  string              `json:"token"`
	// Context has an internal format. A repeated Open replaces it.
	Context []byte `json:"context,omitempty"`
}

// openToolCaches keeps a server that has the attempt's token. The caller holds mu.
func (s *Server) openToolCaches(ctx context.Context, d *attemptEndpoints, a Attempt, sockets string) (err error) {
	if a.ToolCaches == nil {
		return nil
	}
	toolContext := caches.DecodeToolContext(a.ToolCaches.Context)
	if d.tools != nil && d.tools.Token() == a.ToolCaches.Token {
		d.tools.SetContext(toolContext)
		return nil
	}
	s.closeToolCaches(d)
	d.tools, err = toolserver.Start(context.WithoutCancel(ctx), toolserver.Config{
		Store: toolstore.Config{
			Dir: filepath.Join(s.cfg.Dir, toolstore.DirName), Bucket: s.store.current, Prefix: a.ToolCaches.Prefix, Tenant: a.API.Step.Tenant,
		},
		Grants: a.ToolCaches.Grants, Context: toolContext, Sockets: sockets, Hits: a.ToolCaches.Hits, Token: a.ToolCaches.Token,
	})
	return err
}

func (s *Server) closeToolCaches(d *attemptEndpoints) {
	if d == nil || d.tools == nil {
		return
	}
	err := d.tools.Close()
	if err != nil {
		s.cfg.Log.Error("a tool cache failed", "error", err)
	}
}

type finishRequest struct {
	Attempt ci.AttemptID `json:"attempt"`
	Passed  bool         `json:"passed"`
}

func (s *Server) finishToolCaches(ctx context.Context, req finishRequest) (*toolserver.Result, error) {
	var tools *toolserver.Server
	s.mu.Lock()
	if s.attempts[req.Attempt] != nil {
		tools = s.attempts[req.Attempt].tools
	}
	s.mu.Unlock()
	if tools == nil {
		return &toolserver.Result{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, finishPoll)
	defer cancel()
	return tools.Finish(ctx, req.Passed), nil
}

func (c *Client) finishToolCaches(ctx context.Context, req finishRequest) (*toolserver.Result, error) {
	return call[*toolserver.Result](ctx, c, "finish-tool-caches", req)
}

// FinishToolCaches waits until the entries of an attempt whose step has ended are in the bucket, or have
// failed to get there. It can be repeated until Close.
func (l *Links) FinishToolCaches(ctx context.Context, attempt ci.AttemptID, passed bool) (uses []ci.ToolCacheUse, warnings []string, err error) {
	result, err := l.awaitToolCaches(ctx, attempt, passed)
	return result.Uses, result.Warnings, err
}

// ToolCacheNotes returns lines for the step's log that explain its misses. It follows FinishToolCaches.
func (l *Links) ToolCacheNotes(ctx context.Context, attempt ci.AttemptID) ([]string, error) {
	result, err := l.awaitToolCaches(ctx, attempt, false)
	return result.Notes, err
}

func (l *Links) awaitToolCaches(ctx context.Context, attempt ci.AttemptID, passed bool) (toolserver.Result, error) {
	for ctx.Err() == nil {
		result, err := withGateway(ctx, l.linkFor(attempt), func(c Control) (*toolserver.Result, error) {
			return c.finishToolCaches(ctx, finishRequest{attempt, passed})
		})
		if err != nil {
			return toolserver.Result{}, err
		}
		if result != nil {
			return *result, nil
		}
	}
	return toolserver.Result{}, ctx.Err()
}
