package notify

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// servicePayload is the body of a webhook about a hosted service. Receivers depend on its field names.
type servicePayload struct {
	ID        string         `json:"id"`
	Type      ci.NotifyEvent `json:"type"`
	Timestamp time.Time      `json:"timestamp"`
	Service   servicePart    `json:"service"`
	Subject   string         `json:"subject"`
	Message   string         `json:"message,omitempty"`

	// These are the fields of the same names in the event stream.
	Cursor    string   `json:"cursor,omitempty"`
	State     string   `json:"state,omitempty"`
	Release   string   `json:"release,omitempty"`
	Commit    string   `json:"commit,omitempty"`
	Promotion string   `json:"promotion,omitempty"`
	Run       ci.RunID `json:"run,omitempty"`
	Actor     string   `json:"actor,omitempty"`
}

type servicePart struct {
	Name        string      `json:"name"`
	Environment string      `json:"environment"`
	Tenant      ci.TenantID `json:"tenant"`
	URL         string      `json:"url,omitempty"`
}

// headlineText is an icon, and a text in which SUBJECT, RELEASE and STATE stand for those of an event.
type headlineText struct{ icon, text string }

// serviceHeadlines says what happened in each event.
var serviceHeadlines = map[ci.NotifyEvent]headlineText{
	ci.NotifyReleaseCreated:         {"📦", "RELEASE was created"},
	ci.NotifyPromotionNeedsApproval: {"✋", "RELEASE needs approval"},
	ci.NotifyPromotionWaiting:       {"⏸️", "RELEASE is waiting"},
	ci.NotifyPromotionSucceeded:     {"✅", "the promotion of RELEASE succeeded"},
	ci.NotifyPromotionFailed:        {"❌", "the promotion of RELEASE failed"},
	ci.NotifyPromotionStopped:       {"⚪", "the promotion of RELEASE has ended: STATE"},
	ci.NotifyDeploymentStarted:      {"▶️", "deployment SUBJECT of RELEASE started"},
	ci.NotifyDeploymentSucceeded:    {"🚀", "RELEASE is deployed"},
	ci.NotifyDeploymentFailed:       {"❌", "deployment SUBJECT failed"},
	ci.NotifyDeploymentCanceled:     {"⚪", "deployment SUBJECT of RELEASE was canceled"},
	ci.NotifyRollbackStarted:        {"⏪", "rolling back to RELEASE"},
	ci.NotifyRollbackSucceeded:      {"⏪", "rolled back to RELEASE"},
	ci.NotifyHoldStarted:            {"⏸️", "automatic promotion is on hold"},
	ci.NotifyHoldLifted:             {"▶️", "automatic promotion has resumed"},
	ci.NotifyDatabaseDown:           {"🚨", "database SUBJECT is down"},
	ci.NotifyDatabaseRecovered:      {"✅", "database SUBJECT has recovered"},
	ci.NotifyServiceDown:            {"🚨", "the service is down"},
	ci.NotifyServiceDegraded:        {"⚠️", "the service is degraded"},
	ci.NotifyServiceRecovered:       {"✅", "the service has recovered"},
	ci.NotifyServiceFailing:         {"🚨", "the service is failing"},
	ci.NotifyServiceWorking:         {"✅", "the service is no longer failing"},
	ci.NotifyDependencyMissing:      {"⚠️", "SUBJECT no longer runs a change that the service depends on"},
	ci.NotifyDependencyRestored:     {"✅", "the service no longer lacks a change of SUBJECT"},
	ci.NotifyServiceScaled:          {"↕️", "SUBJECT was scaled"},
	ci.NotifyServiceAutoscaled:      {"↕️", "SUBJECT was scaled automatically"},
	ci.NotifyServiceRemoved:         {"🛑", "the service was removed"},
	ci.NotifyServiceRetired:         {"🛑", "the service was retired"},
	ci.NotifyServiceReinstated:      {"▶️", "the service was reinstated"},
	ci.NotifyEnvironmentRemoved:     {"🛑", "the environment was removed"},
	ci.NotifyEgressChanged:          {"⚠️", "a policy has changed what the service can connect to"},
	ci.NotifyHostsChanged:           {"⚠️", "its host names have changed"},
	ci.NotifyDatabaseDeployed:       {"🚀", "database SUBJECT is deployed"},
	ci.NotifyDatabaseRemoved:        {"🛑", "database SUBJECT was stopped"},
	ci.NotifyVolumeReplaced:         {"⚠️", "volume SUBJECT was replaced"},
	ci.NotifyVolumeRemoved:          {"🛑", "volume SUBJECT was removed"},
	ci.NotifyJobStarted:             {"▶️", "a user started job SUBJECT"},
	ci.NotifyJobCanceled:            {"⚪", "a user canceled job SUBJECT"},
	ci.NotifyJobFailed:              {"❌", "job SUBJECT failed"},
	ci.NotifyBackupFailed:           {"❌", "the backup of SUBJECT failed"},
	ci.NotifyBackupOverdue:          {"❌", "the backup of SUBJECT is overdue"},
	ci.NotifyCertificateFailed:      {"❌", "the certificate of SUBJECT cannot be issued"},
}

// deliverService is deliver for a notification about a hosted service.
func (s *Sender) deliverService(ctx context.Context, n *ci.Notification, op *state.RecordNotification) error {
	about := n.Service
	p := servicePayload{
		ID: n.ID, Type: n.Event, Timestamp: n.At.UTC(), Subject: about.Subject, Message: n.Message, Cursor: about.Cursor,
		Service: servicePart{Name: about.Service, Environment: about.Environment, Tenant: n.Tenant},
	}
	if s.cfg.ServiceURL != nil {
		p.Service.URL = s.cfg.ServiceURL(about.Environment, about.Service)
	}
	if e := about.Event; e != nil {
		p.State, p.Run, p.Actor = e.State, e.Run, e.Actor
		p.Release, p.Commit, p.Promotion = e.Service.Release, e.Service.Commit, e.Service.Promotion
	}
	var message any = p
	if about.To.Kind == ci.NotifySlack {
		message = s.serviceSlackMessage(p)
	}
	op.Matched = true
	source := cmp.Or(s.cfg.Store.View().SourceOf(about.Service), &promotion.Binding{})
	return s.post(ctx, n, source.Repo, about.To, message, op)
}

// serviceSlackMessage renders a line such as "⏪ shop in prod: rolled back to r4 (1a2b3c4)".
func (s *Sender) serviceSlackMessage(p servicePayload) any {
	where, release := p.Service.Name, p.Release
	if p.Service.Environment != "" {
		where += " in " + p.Service.Environment
	}
	if p.Commit != "" {
		release += fmt.Sprintf(" (%.7s)", p.Commit)
	}
	h := serviceHeadlines[p.Type]
	what := strings.NewReplacer("SUBJECT", p.Subject, "RELEASE", release, "STATE", p.State).Replace(h.text)
	link, label := p.Service.URL, "Service "+p.Service.Name
	if p.Promotion != "" && s.cfg.PromotionURL != nil {
		link, label = s.cfg.PromotionURL(p.Promotion), "Promotion "+p.Promotion
	}
	return slackMessage(h.icon+" "+where+": "+what, p.Message, link, label)
}
