package ci

// DeployStep makes a step deploy a release instead of running on an agent.
type DeployStep struct {
	Environment string // template
	Image       string `json:",omitempty"` // template; empty uses release.image of the service file
	File        string `json:",omitempty"` // the service file, if it is not the default one
}

// OnPromotion is the event of a run that deploys or verifies a release.
const OnPromotion TriggerEvent = "promotion"

// PromotionRun describes the release that a run deploys or verifies.
type PromotionRun struct {
	ID string // of the promotion
	// Phase is the promotion's state that the run belongs to: deploying, verifying or rolling_back.
	Phase    string
	Service  string
	Release  string // such as r12
	Image    string `json:",omitempty"`
	URL      string `json:",omitempty"`
	Rollback bool   `json:",omitempty"`
}

// Promotion returns what a run deploys or verifies, or nil if no promotion started it.
func (r *Run) Promotion() *PromotionRun {
	if r.Trigger == nil {
		return nil
	}
	return r.Trigger.Promotion
}
