package promotioncmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

var onePromotion = cli.Exactly(1, "the ID of a promotion, or an environment")

// selector finds the promotion that a verb's argument names: an ID, or the environment in which it needs that verb.
type selector struct{ verb, service, release string }

func (s *selector) bind(cmd *cobra.Command) {
	s.verb = cmd.Name()
	cmd.Flags().StringVarP(&s.service, "service", "s", "", "with ENV, the `NAME` of the service (default from the service file, then any)")
	cmd.Flags().StringVar(&s.release, "release", "", "with ENV, only a promotion of this `RELEASE`, such as r12")
}

func (s *selector) find(ctx context.Context, env *cli.Env, c client, name string) (*pb.Promotion, error) {
	byID, notFound := c.GetPromotion(ctx, &pb.GetPromotionRequest{Id: name})
	p := byID.GetPromotion()
	if p != nil && (s.service != "" && s.service != p.GetService() || s.release != "" && s.release != p.GetRelease()) {
		return nil, cli.Usagef("%s does not match --service or --release", promotionview.Title(p))
	}
	if notFound == nil || ci.KindOf(notFound) != ci.NotFound {
		return p, notFound
	}
	hosting, err := serviceview.Hosting(env)
	if err != nil {
		return nil, err
	}
	if all, _ := hosting.ListServices(ctx, &pb.ListServicesRequest{Tenant: env.Tenant}); !slices.Contains(all.GetEnvironments(), name) {
		return nil, notFound
	}
	req := &pb.ListPromotionsRequest{
		Tenant: env.Tenant, Environment: name,
		NeedsApproval: s.verb == "approve" || s.verb == "reject", NeedsReview: s.verb == "review", Open: s.verb == "cancel",
	}
	beyondInbox := s.release != "" && req.GetNeedsApproval() // the inbox omits an overtaken release
	if beyondInbox {
		req.NeedsApproval = false
		req.Open = true
	}
	if req.Service, err = serviceview.DefaultService(ctx, s.service); err != nil {
		return nil, err
	}
	res, err := c.ListPromotions(ctx, req)
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(res.GetPromotions(), func(p *pb.Promotion) bool { return beyondInbox && !p.GetNeedsApproval() })
	return s.choose(name, found)
}

// choose returns the newest promotion to show, and the only one to change.
func (s *selector) choose(environment string, found []*pb.Promotion) (*pb.Promotion, error) {
	found = slices.DeleteFunc(found, func(p *pb.Promotion) bool {
		overtaken := s.release == "" && p.GetOvertakenBy() != ""
		return p.GetSandbox() != "" || overtaken || (s.release != "" && p.GetRelease() != s.release)
	})
	switch {
	case len(found) == 0:
		return nil, ci.Errorf(ci.NotFound, "there is no promotion to %s in %s; see `slipway promotion ls %[2]s`", s.verb, environment)
	case len(found) == 1 || s.verb == "show":
		return found[0], nil
	}
	var list strings.Builder
	for _, p := range found {
		fmt.Fprintf(&list, "\n  %s  %s %s", p.GetId(), p.GetService(), p.GetRelease())
	}
	return nil, cli.Usagef("there are %d promotions to %s in %s; name one by its ID, or use --service or --release:%s",
		len(found), s.verb, environment, list.String())
}
