package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/version"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	requestTimeout = 10 * time.Second
	firstBackoff   = 2 * time.Second
	maxBackoff     = time.Hour
	// retryFor is how long after it was queued a notification is retried.
	retryFor = 24 * time.Hour
)

// attempt tries to deliver a notification once, and returns the op that records the result.
func (s *Sender) attempt(ctx context.Context, n *ci.Notification) *state.RecordNotification {
	ctx, cancel := context.WithTimeout(ctx, 3*requestTimeout)
	defer cancel()
	op := &state.RecordNotification{ID: n.ID, Attempts: n.Attempts, Matched: n.Matched, State: ci.NotificationDelivered}
	err := s.deliver(ctx, n, op)
	if err == nil {
		return op
	}
	op.State, op.Error = ci.NotificationFailed, err.Error()
	if reconcile.Temporary(err) && s.cfg.Now().Sub(n.Queued) < retryFor {
		delay := retry.Backoff{Initial: firstBackoff, Max: maxBackoff}.Delay(n.Attempts)
		op.State = ci.NotificationPending
		op.Wait = min(max(delay, op.Wait), maxBackoff)
	}
	return op
}

// deliver fills in op as far as it gets.
func (s *Sender) deliver(ctx context.Context, n *ci.Notification, op *state.RecordNotification) (err error) {
	if n.Service != nil {
		return s.deliverService(ctx, n, op)
	}
	if n.Merge != nil {
		return s.deliverMerge(ctx, n, op)
	}
	r := s.cfg.Store.View().Run(n.Run)
	if r == nil {
		if r, err = s.cfg.Archived(ctx, n.Tenant, n.Run); ci.KindOf(err) == ci.NotFound {
			return ci.Errorf(ci.NotFound, "the run's record was deleted")
		} else if err != nil {
			return ci.Errorf(ci.Unavailable, "cannot read the archived run: %s", err.Error())
		}
	}
	target := r.Workflow.Notify[n.Target]
	if !op.Matched {
		if op.Matched, err = expr.Eval(target.If, expr.ForNotification(r, n)); err != nil {
			return err
		}
		if !op.Matched {
			op.State = ci.NotificationSkipped
			return nil
		}
	}
	excerpt := s.excerpt(ctx, r, n)
	if target.Kind == ci.NotifySlack {
		return s.post(ctx, n, r.WorkflowID().Link, target, slackPayload(r, n, s.cfg.RunURL(r.ID), excerpt), op)
	}
	return s.post(ctx, n, r.WorkflowID().Link, target, webhookPayload(r, n, s.cfg.RunURL(r.ID), excerpt), op)
}

// post sends a message to a target, and notes the response in op.
func (s *Sender) post(
	ctx context.Context, n *ci.Notification, link ci.RepoID, target ci.NotifyTarget, message any, op *state.RecordNotification,
) error {
	secret, err := s.secret(ctx, n, link, target.Secret)
	if err != nil {
		return err
	}
	req, err := request(ctx, n, target, message, bytes.TrimSpace(secret))
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot use secret %s: %s", target.Secret, err.Error())
	}
	res, err := s.client.Do(req)
	if err != nil {
		return transportError(err)
	}
	defer func() { _ = res.Body.Close() }()
	op.Status, op.Wait = res.StatusCode, retryAfter(res.Header.Get("Retry-After"))
	return statusError(res, target.Kind)
}

// request builds the POST. Its errors never contain the secret.
func request(ctx context.Context, n *ci.Notification, target ci.NotifyTarget, message any, secret []byte) (*http.Request, error) {
	address := target.Address
	if target.Kind == ci.NotifySlack {
		address = string(secret)
	}
	body, err := json.Marshal(message)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil || req.URL.Scheme != "https" && req.URL.Scheme != "http" || req.URL.Hostname() == "" {
		return nil, errors.New("its value must be the URL of a Slack incoming webhook")
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "slipway/"+version.Version)
	if target.Kind == ci.NotifyWebhook {
		now := strconv.FormatInt(time.Now().Unix(), 10)
		signature, err := sign(secret, n.ID, now, body)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Webhook-Id", n.ID)
		req.Header.Set("Webhook-Timestamp", now)
		req.Header.Set("Webhook-Signature", signature)
	}
	return req, nil
}

// transportError classifies an error instead of quoting it: viewers read the result, and
// the original contains the URL, which is a secret for Slack, or bytes of the response.
func transportError(err error) error {
	_, isDNS := errors.AsType[*net.DNSError](err)
	_, isCert := errors.AsType[*tls.CertificateVerificationError](err)
	network, isNetwork := errors.AsType[net.Error](err)
	errno, isErrno := errors.AsType[syscall.Errno](err)
	cause := "the connection failed or the response is not HTTP"
	switch {
	case errors.Is(err, errRefused):
		return ci.Errorf(ci.Forbidden, "%w", errRefused)
	case isDNS:
		cause = "the host name does not resolve"
	case isCert:
		cause = "the TLS certificate is expired, untrusted or for another host"
	case isNetwork && network.Timeout():
		cause = "no response within " + requestTimeout.String()
	case isErrno:
		cause = errno.Error()
	}
	return ci.Errorf(ci.Unavailable, "cannot reach the receiver: %s", cause)
}

// slackCode matches Slack's error responses, such as channel_is_archived.
var slackCode = regexp.MustCompile(`^[a-z]+(_[a-z]+){1,5}$`)

func statusError(res *http.Response, kind ci.NotifyKind) error {
	body, _ := io.ReadAll(io.LimitReader(res.Body, 64)) // the status alone decides the result
	text := fmt.Sprintf("the receiver returned HTTP %d", res.StatusCode)
	if kind == ci.NotifySlack && slackCode.Match(body) {
		text += " (" + string(body) + ")"
	}
	switch code := res.StatusCode; {
	case code/100 == 2:
		return nil
	case code/100 == 3:
		return ci.Errorf(ci.Invalid, "%s; redirects are not followed, so use the final URL", text)
	case code >= 500 || code == http.StatusTooManyRequests || code == http.StatusRequestTimeout:
		return ci.Errorf(ci.Unavailable, "%s", text)
	}
	return ci.Errorf(ci.Invalid, "%s", text)
}

// retryAfter reads a Retry-After header, which holds seconds or a date.
func retryAfter(header string) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil {
		return time.Until(at)
	}
	return 0
}

func (s *Sender) secret(ctx context.Context, n *ci.Notification, link ci.RepoID, name string) ([]byte, error) {
	if s.cfg.LinkSecret != nil {
		return s.cfg.LinkSecret(ctx, n.Tenant, link, name, n.Trust)
	}
	return s.cfg.Secret(ctx, n.Tenant, name, n.Trust)
}
