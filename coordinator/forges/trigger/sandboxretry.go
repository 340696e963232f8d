package trigger

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
)

// sandbox is the promotion that has deployed the current commit of a pull request, with its runs. Both may be missing.
type sandbox struct {
	promotion *promotion.Promotion
	runs      []*ci.Run
}

func (w *worker) sandboxOf(ctx context.Context, h *ci.Head) (sandbox, error) {
	if h.Pull == nil {
		return sandbox{}, nil
	}
	v := w.view()
	s := v.Sandbox(w.id, h.Pull.Number)
	if !s.Live() || s.Build.Commit != h.Commit {
		return sandbox{}, nil
	}
	promotions := v.Promotions(s.Key)
	if len(promotions) == 0 || promotions[len(promotions)-1].Seq < s.Seq {
		return sandbox{}, nil
	}
	p := promotions[len(promotions)-1]
	runs, err := w.runsOf(ctx, []ci.Check{{Run: p.DeployRun.ID}, {Run: p.VerifyRun.ID}})
	return sandbox{promotion: p, runs: runs}, err
}

// namedBy reports whether /retry with these arguments means the sandbox: it has failed, or has one of the named steps.
func (s sandbox) namedBy(args []string) bool {
	if s.promotion == nil {
		return false
	}
	if len(args) == 0 {
		return s.promotion.State.Failing()
	}
	return slices.ContainsFunc(args, func(arg string) bool {
		_, err := having(s.runs, arg)
		return err == nil
	})
}

// retrySandbox deploys and verifies the sandbox's release again, and notes the result.
func (c *control) retrySandbox(ctx context.Context, s sandbox) error {
	err := c.worker.cfg.RetryPromotion(ctx, s.promotion, c.by, key(c.worker.id, c.event, "sandbox"))
	switch {
	case err == nil:
		c.results = append(c.results, "retried the sandbox")
	case reconcile.Temporary(err):
		return err
	default:
		c.results = append(c.results, err.Error())
	}
	return nil
}

// rerunSandbox handles the re-run button of a sandbox's check, and that of all checks if the sandbox has failed.
func (c *control) rerunSandbox(ctx context.Context, h *ci.Head, check string) error {
	s, err := c.worker.sandboxOf(ctx, h)
	if err != nil || s.promotion == nil {
		return err
	}
	asked := check == c.worker.repo().SandboxStatus() || (check == "" && s.namedBy(nil))
	if !asked {
		return nil
	}
	return c.retrySandbox(ctx, s)
}
