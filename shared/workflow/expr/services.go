package expr

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// services renders the services whose condition is true, and clears that condition. The others
// keep theirs and stay in the list, because an attempt reserves resources for all: a
// condition may have another result when the attempt is assigned than when it was queued.
func (r *renderer) services(s *ci.Step) []ci.StepService {
	services := slices.Clone(s.Services)
	for i := range services {
		svc := &services[i]
		starts, err := Eval(svc.If, r.scope)
		if err != nil && r.err == nil {
			r.err = ci.FieldErrorf(ci.Invalid, "services", "cannot start step %s: services.%s: %w", s.ID, svc.ID, err)
		}
		if starts {
			svc.If, svc.Image = "", r.text("services."+svc.ID+".image", svc.Image)
			svc.Env = r.textMap("services."+svc.ID+".env", svc.Env)
		}
	}
	return services
}

// WithStartedServices returns a step of run without the services whose condition is not true.
// It returns s itself if no service has a condition. s may be rendered or not.
func WithStartedServices(run *ci.Run, s *ci.Step) *ci.Step {
	if s == nil || !slices.ContainsFunc(s.Services, func(svc ci.StepService) bool { return svc.If != "" }) {
		return s
	}
	out, scope := *s, ForRun(run, s.ID)
	out.Services = nil
	for _, svc := range s.Services {
		if starts, _ := Eval(svc.If, scope); starts { // RenderStep reports an error
			svc.If = ""
			out.Services = append(out.Services, svc)
		}
	}
	return &out
}
