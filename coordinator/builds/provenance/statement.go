package provenance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// PayloadType is the DSSE payload type of a statement.
const PayloadType = "application/vnd.in-toto+json"

const (
	statementType = "https://in-toto.io/Statement/v1"
	predicateType = "https://slsa.dev/provenance/v1"
	// buildTypes is the prefix of the build types, which the manual's page defines.
	buildTypes = "https://github.com/slipway-ci/slipway/blob/main/docs/security/provenance.md#"
)

type statement struct {
	Type          string     `json:"_type"`
	Subject       []resource `json:"subject"`
	PredicateType string     `json:"predicateType"`
	Predicate     predicate  `json:"predicate"`
}

type resource struct {
	Name   string            `json:"name,omitempty"`
	URI    string            `json:"uri,omitempty"`
	Digest map[string]string `json:"digest"`
}

type predicate struct {
	BuildDefinition struct {
		BuildType            string     `json:"buildType"`
		ExternalParameters   external   `json:"externalParameters"`
		InternalParameters   internal   `json:"internalParameters"`
		ResolvedDependencies []resource `json:"resolvedDependencies,omitempty"`
	} `json:"buildDefinition"`
	RunDetails struct {
		Builder struct {
			ID string `json:"id"`
		} `json:"builder"`
		Metadata metadata `json:"metadata,omitzero"`
	} `json:"runDetails"`
}

type external struct {
	Image       string            `json:"image,omitempty"`
	Repository  string            `json:"repository,omitempty"`
	Ref         string            `json:"ref,omitempty"`
	Workflow    string            `json:"workflow,omitempty"`
	File        string            `json:"file,omitempty"`
	Step        string            `json:"step,omitempty"`
	Params      map[string]string `json:"params,omitempty"`
	Context     string            `json:"context,omitempty"`
	Platforms   []string          `json:"platforms,omitempty"`
	Dockerfile  string            `json:"dockerfile,omitempty"`
	Target      string            `json:"target,omitempty"`
	Args        map[string]string `json:"args,omitempty"`
	Secrets     []string          `json:"secrets,omitempty"`
	ManualInput []string          `json:"manualInput,omitempty"`
}

type platformImage struct {
	Platform string `json:"platform"`
	Image    string `json:"image"`
	Agent    string `json:"agent"`
}

type internal struct {
	Tenant    string `json:"tenant"`
	Service   string `json:"service"`
	Release   string `json:"release"`
	Trust     string `json:"trust"`
	CreatedBy string `json:"createdBy"`
	Event     string `json:"event,omitempty"`
	Agent     string `json:"agent,omitempty"`

	Images []platformImage `json:"images,omitempty"`
}

type metadata struct {
	InvocationID string    `json:"invocationId,omitempty"`
	StartedOn    time.Time `json:"startedOn,omitzero"`
	FinishedOn   time.Time `json:"finishedOn,omitzero"`
}

// Statement returns the statement of a release in JSON. builder is the cluster's URL, and manual
// is the release's record of manual input. The same release always gives the same bytes.
func Statement(r *service.Release, manual []ci.ManualInput, builder string) ([]byte, error) {
	s := statement{Type: statementType, PredicateType: predicateType}
	if r.Image != "" && r.Digest == "" {
		return nil, ci.Errorf(ci.Conflict, "release %s has no digest yet: no host has resolved %s; deploy it first", r.Name(), r.Image)
	} else if r.Image != "" {
		subject := imageResource(r.Digest)
		subject.Name = cmp.Or(subject.Name, r.Image)
		s.Subject = append(s.Subject, subject)
	}
	for _, in := range r.Artifacts {
		s.Subject = append(s.Subject, resource{Name: "artifacts of " + in.Step, Digest: map[string]string{"slipwayArtifacts": in.Digest}})
	}
	if len(s.Subject) == 0 {
		return nil, ci.Errorf(ci.Conflict, "release %s has neither an image nor artifacts, so a statement has no subject", r.Name())
	}
	p := r.Provenance
	if p == nil { // a supplied image, or a release from before provenance was recorded
		p = &service.Provenance{Run: r.Run, Source: r.Source, Trust: r.Trust, Linked: r.Repo != ""}
	}
	def, run := &s.Predicate.BuildDefinition, &s.Predicate.RunDetails
	def.BuildType, def.ExternalParameters, def.ResolvedDependencies = buildTypes+buildType(p), parameters(p), dependencies(p)
	if p.Run == "" {
		def.ExternalParameters.Image = r.Image
	}
	for _, in := range manual {
		def.ExternalParameters.ManualInput = append(def.ExternalParameters.ManualInput, in.String())
	}
	def.InternalParameters = internal{
		Tenant: string(r.Tenant), Service: r.Service, Release: r.Name(), Trust: r.Trust.String(), CreatedBy: r.CreatedBy.String(),
		Event: p.Event, Agent: p.Agent, Images: platformImages(p),
	}
	run.Builder.ID = builder
	run.Metadata = metadata{InvocationID: string(p.Run), StartedOn: p.StartedAt.UTC(), FinishedOn: p.FinishedAt.UTC()}
	return json.Marshal(s)
}

func buildType(p *service.Provenance) string {
	switch {
	case p.Run == "":
		return "supplied-v1"
	case p.Build != nil:
		return "build-v1"
	default:
		return "workflow-v1"
	}
}

func parameters(p *service.Provenance) external {
	e := external{Workflow: p.Workflow, File: p.File, Step: p.Step, Params: p.Params}
	// Any other run has the repository and ref that its caller claimed.
	if p.Linked {
		e.Repository, e.Ref = ci.RedactRepo(p.Source.Repo), p.Source.Ref
	}
	if b := p.Build; b != nil {
		e.Context, e.Dockerfile, e.Target, e.Args, e.Secrets = b.Context, cmp.Or(b.Dockerfile, "Dockerfile"), b.Target, b.Args, b.Secrets
		for _, image := range b.Images {
			e.Platforms = append(e.Platforms, image.Platform)
		}
	}
	return e
}

func platformImages(p *service.Provenance) (list []platformImage) {
	if p.Build == nil {
		return nil
	}
	for _, image := range p.Build.Images {
		list = append(list, platformImage(image))
	}
	return list
}

func dependencies(p *service.Provenance) (list []resource) {
	switch src := p.Source; {
	case src.Archive != "": // its commit is only the uploader's claim
		list = append(list, resource{Name: "uploaded source archive", Digest: map[string]string{"sha256": src.Archive}})
	case src.SHA != "":
		uri := "git+" + ci.RedactRepo(src.Repo)
		if strings.HasPrefix(src.Repo, "/") {
			uri = "git+file://" + src.Repo
		}
		if p.Linked && src.Ref != "" {
			uri += "@" + src.Ref
		}
		list = append(list, resource{URI: uri, Digest: map[string]string{"gitCommit": src.SHA}})
	}
	if p.StepImage != "" {
		list = append(list, imageResource(p.StepImage))
	}
	if p.Build != nil {
		for _, base := range p.Build.Bases {
			list = append(list, imageResource(base))
		}
	}
	return list
}

// imageResource describes NAME@ALGORITHM:HEX, or the ID of an image that is in no registry.
func imageResource(ref string) resource {
	name, digest, named := strings.Cut(ref, "@")
	if !named {
		name, digest = "", ref
	}
	algorithm, hex, _ := strings.Cut(digest, ":")
	return resource{Name: name, Digest: map[string]string{algorithm: hex}}
}

// SignedBytes returns what the signature of a DSSE envelope covers.
func SignedBytes(statement []byte) []byte {
	return fmt.Appendf(nil, "DSSEv1 %d %s %d %s", len(PayloadType), PayloadType, len(statement), statement)
}

// Envelope returns the DSSE envelope of a statement in JSON.
func Envelope(statement, signature []byte, keyID string) ([]byte, error) {
	return json.Marshal(map[string]any{
		"payloadType": PayloadType, "payload": statement, "signatures": []map[string]any{{"keyid": keyID, "sig": signature}},
	})
}
