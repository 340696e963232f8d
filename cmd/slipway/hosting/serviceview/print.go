package serviceview

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Place returns ENVIRONMENT, or ENVIRONMENT/SANDBOX for a sandbox.
func Place(of interface {
	GetEnvironment() string
	GetSandbox() string
},
) string {
	return strings.TrimSuffix(of.GetEnvironment()+"/"+of.GetSandbox(), "/")
}

// Short abbreviates a commit ID, or the digest at the end of an image.
func Short(id string) string {
	const digits = 12
	if name, digest, ok := strings.Cut(id, "sha256:"); ok {
		return name + "sha256:" + digest[:min(len(digest), digits)]
	}
	if len(id) >= 40 && strings.Trim(id, "0123456789abcdef") == "" {
		return id[:digits]
	}
	return id
}

// Fields prints labels and values in two columns, and skips empty values.
func Fields(w io.Writer, pairs ...string) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			fmt.Fprintf(w, "%-12s %s\n", pairs[i]+":", render.OneLine(pairs[i+1]))
		}
	}
}

// Services prints a table of services.
func Services(env *cli.Env, services []*pb.Service) error {
	var rows [][]string
	for _, s := range services {
		release := cmp.Or(s.GetRelease(), "-")
		if next := s.GetLatest(); next != nil && !next.GetDone() {
			release = strings.TrimPrefix(release+" -> "+next.GetRelease(), "- ")
		}
		rows = append(rows, []string{
			s.GetName(), Place(s), s.GetTenant(), State(s), release, fmt.Sprintf("%d/%d", s.GetHealthy(), s.GetReplicas()), s.GetUrl(),
		})
	}
	return render.Table(env.Out, []string{"SERVICE", "ENVIRONMENT", "TENANT", "STATE", "RELEASE", "HEALTHY", "URL"}, rows)
}

// Deployments prints a table of deployments. first returns each row's first column.
func Deployments(env *cli.Env, deployments []*pb.Deployment, first func(*pb.Deployment) string) error {
	var rows [][]string
	for _, d := range deployments {
		kind := d.GetKind()
		if d.GetRestores() != 0 {
			kind += " to " + strconv.Itoa(int(d.GetRestores()))
		}
		detail, _, _ := strings.Cut(cmp.Or(d.GetReason(), d.GetNote()), "\n")
		if note := canaryNote(d); note != "" && !strings.Contains(detail, d.GetCanary().GetReason()) {
			detail = strings.TrimSuffix(note+"; "+detail, "; ")
		}
		detail = cmp.Or(detail, d.GetReleaseFailure())
		release := d.GetRelease()
		if d.GetReleaseDeleted() {
			release += " (deleted)"
		}
		rows = append(rows, []string{
			first(d), kind, release, d.GetPhase(), cmp.Or(d.GetVerification(), "-"), render.Ago(d.GetStartedAt(), time.Now()), DeployedBy(d),
			cmp.Or(render.Author(d.GetChange()), "-"), cmp.Or(render.Cell(env.Out, render.Subject(d.GetChange()), 50), "-"), detail,
		})
	}
	header := []string{"DEPLOYMENT", "KIND", "RELEASE", "RESULT", "VERIFICATION", "STARTED", "BY", "AUTHOR", "SUBJECT", "NOTE"}
	return render.Table(env.Out, header, rows)
}

// DeployedBy names who started a deployment, and who approved it.
func DeployedBy(d *pb.Deployment) string {
	if len(d.GetApprovedBy()) == 0 {
		return d.GetBy()
	}
	return d.GetBy() + ", approved by " + render.Text(strings.Join(d.GetApprovedBy(), ", "))
}

// Changes prints a table of settings with their values on both sides.
func Changes(env *cli.Env, from, to string, changes []*pb.ConfigChange) error {
	side := func(value *string) string {
		if value == nil {
			return "-"
		}
		return cmp.Or(Short(*value), `""`)
	}
	var rows [][]string
	for _, c := range changes {
		rows = append(rows, []string{c.GetKey(), side(c.From), side(c.To)})
	}
	return render.Table(env.Out, []string{"SETTING", strings.ToUpper(from), strings.ToUpper(to)}, rows)
}

// VolumePath returns the name by which commands know a volume.
func VolumePath(v *pb.Volume) string {
	return strings.Replace(v.GetEnvironment()+"/"+v.GetService()+"/"+v.GetSandbox()+"/"+v.GetName(), "//", "/", 1)
}

// Volumes prints a table of volumes.
func Volumes(env *cli.Env, volumes []*pb.Volume) error {
	var rows [][]string
	for _, v := range volumes {
		note := v.GetMessage()
		atRisk := "-"
		if v.GetRetainedBytes() > 0 {
			note += "; " + ci.Size(v.GetRetainedBytes())
		}
		if v.GetExpiresAt() != nil {
			note += "; kept until " + v.GetExpiresAt().AsTime().Format("2006-01-02 15:04 UTC")
		}
		if HoldsData(v) {
			atRisk = unprotected(v.GetRecoveryPoint())
		}
		rows = append(rows, []string{
			VolumePath(v), v.GetTenant(), v.GetAgent(), v.GetState(), v.GetPath(), render.Ago(v.GetCreatedAt(), time.Now()), atRisk, render.OneLine(note),
		})
	}
	return render.Table(env.Out, []string{"VOLUME", "TENANT", "AGENT", "STATE", "PATH", "CREATED", "AT RISK", "NOTE"}, rows)
}

// Lines makes a message from a container safe for a terminal, and keeps its line breaks.
func Lines(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for i, line := range lines {
		lines[i] = render.OneLine(line)
	}
	return strings.Join(lines, "\n  ")
}
