// Package webhook receives the deliveries of forges, on any coordinator. It verifies a
// delivery, commits it to the replicated state and only then answers; package trigger
// processes it on the leader.
package webhook

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// A body must be in memory before its signature can be checked, so unauthenticated
	// clients may send only largeSlots bodies of more than smallBody bytes at a time.
	smallBody  = 256 << 10
	largeSlots = 4
	// storeTimeout is below the 10 seconds after which GitHub gives a delivery up.
	storeTimeout = 8 * time.Second
)

// Config is what a Handler needs.
type Config struct {
	Store    interface{ View() *state.View }
	Proposer interface {
		ProposeAll(ctx context.Context, cmds []state.Command) []error
	}
	Links *links.Service
	// Current returns once the local state has everything that was committed.
	Current func(context.Context) error
	// Refused audits a delivery with a wrong signature.
	Refused func(ctx context.Context, principal, why string)
	// Answered is given the HTTP status of each POST. Optional.
	Answered func(status int)
}

// Handler serves the paths below links.HookPath.
type Handler struct {
	cfg   Config
	large chan struct{}
}

// New returns a Handler.
func New(cfg Config) *Handler { return &Handler{cfg: cfg, large: make(chan struct{}, largeSlots)} }

// ServeHTTP answers 202 once a delivery is stored.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		http.Error(w, "this endpoint receives webhook deliveries, by POST", http.StatusMethodNotAllowed)
		return
	}
	status, text := h.receive(r)
	if h.cfg.Answered != nil {
		h.cfg.Answered(status)
	}
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "5")
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text+"\n") // the forge may have hung up
}

func (h *Handler) receive(r *http.Request) (status int, text string) {
	tooLarge := fmt.Sprintf("the body has more than %d MB", forge.MaxWebhookSize>>20)
	if r.ContentLength > forge.MaxWebhookSize {
		return http.StatusRequestEntityTooLarge, tooLarge
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, smallBody))
	if err == nil && len(body) == smallBody {
		select {
		case h.large <- struct{}{}:
			defer func() { <-h.large }()
		case <-time.After(storeTimeout):
			return http.StatusServiceUnavailable, "too many large deliveries at the same time"
		}
		var rest []byte
		rest, err = io.ReadAll(io.LimitReader(r.Body, forge.MaxWebhookSize-smallBody+1))
		body = append(body, rest...)
	}
	switch {
	case len(body) > forge.MaxWebhookSize:
		return http.StatusRequestEntityTooLarge, tooLarge
	case err != nil:
		return http.StatusBadRequest, "cannot read the body"
	}
	ctx, cancel := context.WithTimeout(r.Context(), storeTimeout)
	defer cancel()
	name := strings.TrimPrefix(r.URL.Path, links.HookPath)
	f, err := h.cfg.Links.Open(ctx, name)
	if err != nil && h.cfg.Store.View().Forge(name) == nil && h.cfg.Current(ctx) == nil {
		if f, err = h.cfg.Links.Open(ctx, name); err != nil && h.cfg.Store.View().Forge(name) == nil {
			return http.StatusNotFound, "there is no such forge"
		}
	}
	if err != nil {
		return http.StatusServiceUnavailable, "cannot verify deliveries now"
	}
	event, err := f.ParseWebhook(r.Header, body, f.WebhookSecret)
	switch {
	case errors.Is(err, forge.ErrSignature):
		h.cfg.Refused(ctx, "forge "+name, err.Error())
		return http.StatusUnauthorized, forge.ErrSignature.Error()
	case err != nil:
		return http.StatusBadRequest, err.Error()
	}
	if event.Kind == forge.EventJob {
		return h.hintJob(ctx, name, event)
	}
	return h.store(ctx, name, event)
}

// store commits the event for each link of its repository.
func (h *Handler) store(ctx context.Context, name string, event forge.Event) (status int, text string) {
	d, keep := delivery(event)
	if !keep {
		return http.StatusOK, "ignored: this event starts no workflows"
	}
	repos := h.linksOf(ctx, name, event)
	if len(repos) == 0 { // a follower may not have the link yet
		if err := h.cfg.Current(ctx); err != nil {
			return http.StatusServiceUnavailable, "cannot store the delivery: " + err.Error()
		}
		if repos = h.linksOf(ctx, name, event); len(repos) == 0 {
			return http.StatusOK, "ignored: the repository is not linked"
		}
	}
	cmds := make([]state.Command, len(repos))
	for i, r := range repos {
		d.Repo = r.ID
		cmds[i] = state.Command{Actor: ci.System, Op: &state.AddDelivery{Delivery: d}}
	}
	for _, err := range h.cfg.Proposer.ProposeAll(ctx, cmds) {
		if err != nil && ci.KindOf(err) != ci.NotFound { // not found: unlinked meanwhile
			return http.StatusServiceUnavailable, "cannot store the delivery: " + err.Error()
		}
	}
	return http.StatusAccepted, "accepted"
}

// linksOf returns the links with the event's repository name or ID. The ID finds a link that has not
// followed a rename yet. It is refreshed now, so that the event's runs check out the new URL.
func (h *Handler) linksOf(ctx context.Context, forgeName string, event forge.Event) []*ci.Repo {
	v := h.cfg.Store.View()
	repos := v.ReposNamed(forgeName, event.Repo)
	ctx, cancel := context.WithTimeout(ctx, storeTimeout/2)
	defer cancel()
	for _, r := range v.Links(&ci.Repo{Forge: forgeName, ForgeID: event.RepoID}) {
		if r.Name == event.Repo {
			continue
		}
		if client, err := h.cfg.Links.Client(ctx, r); err == nil {
			_ = h.cfg.Links.Refresh(ctx, client, r) // the leader refreshes it too, and reports a failure
		}
		repos = append(repos, r)
	}
	return repos
}

// delivery reduces an event to what identifies its subject. It returns false for the
// events that Slipway's own reports cause, which would crowd out the others.
func delivery(e forge.Event) (d ci.Delivery, keep bool) {
	d = ci.Delivery{ID: line(e.Delivery), Event: line(e.Name + " " + e.Action), Sender: line(e.Sender.Login)}
	ignore := func(why string) (ci.Delivery, bool) {
		d.Kind, d.Done, d.Outcome = ci.DeliveryOther, true, []string{why}
		return d, true
	}
	switch {
	case e.Kind == forge.EventPush || e.Kind == forge.EventTag || e.Kind == forge.EventRelease:
		branchOrTag := strings.HasPrefix(e.Ref, forge.BranchPrefix) || strings.HasPrefix(e.Ref, forge.TagPrefix)
		if !branchOrTag || !forge.IsRef(e.Ref) || strings.ContainsFunc(e.Ref, unprintable) {
			return ignore("ignored: the ref is not a branch or tag with a printable name")
		}
		d.Kind, d.Ref, d.Commit = ci.DeliveryRef, e.Ref, line(e.After)
		if e.Kind == forge.EventRelease {
			d.Kind = ci.DeliveryRelease
		}
	case e.Kind == forge.EventPullRequest:
		d.Kind, d.PullRequest, d.Commit = ci.DeliveryPullRequest, e.PullRequest.Number, line(e.PullRequest.HeadCommit)
	case e.Kind == forge.EventComment && decide.OwnComment(e.Comment.Body):
		return d, false
	case e.Kind == forge.EventComment:
		d.Kind, d.PullRequest, d.Comment = ci.DeliveryComment, e.Comment.Number, e.Comment.ID
		if len(decide.Commands(e.Comment.Body)) == 0 {
			return ignore("the comment has no command")
		}
	case e.Kind == forge.EventRerun:
		d.Kind, d.Commit, d.Check, d.Run = ci.DeliveryRerun, line(e.Rerun.Commit), ci.Cut(e.Rerun.Name, 1024), ci.RunID(line(e.Rerun.ExternalID))
	case e.Name == "ping":
		return ignore("the webhook works")
	default:
		return d, false
	}
	return d, true
}

func unprintable(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar }

// line bounds a text that is stored.
func line(s string) string {
	return strings.Join(strings.FieldsFunc(ci.Cut(strings.TrimSpace(s), 100), unprintable), "")
}
