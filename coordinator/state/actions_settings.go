package state

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[SetActionsSettings](4)
	addOp[PinAction](4)
}

// DefaultActionsHost is where actions come from unless an administrator names another server.
const DefaultActionsHost = "https://github.com"

// MaxActionPins is the maximum number of different OWNER/REPO@REF that one run uses.
const MaxActionPins = 200

// The limits of the settings. Each run stores a copy of the runners.
const (
	maxActionPatterns = 500
	maxActionRunners  = 50
	maxRunnerLabels   = 20 // and tags
	maxRunnerWord     = 100
)

// ActionsSettings are the administrator's settings for GitHub Actions workflows.
type ActionsSettings struct {
	// Host is the URL of the git server that has the actions and remote reusable workflows.
	Host   string
	CACert string `json:",omitempty"` // PEM
	// Username and Token are sent only for the repositories that match Shared, which every tenant may use.
	Username string     `json:",omitempty"`
	Token    *ci.Sealed `json:",omitempty"`
	Shared   []string   `json:",omitempty"`
	// Allow has patterns of the form [!]OWNER/REPO[@REF]; see Allows.
	Allow   []string           `json:",omitempty"`
	Runners []ci.ActionsRunner `json:",omitempty"`
	// PublicToken is sent for the repositories that would otherwise be fetched anonymously from Host.
	PublicToken *ci.Sealed `json:",omitempty"`
}

// The table has at most one row, under the empty key.
var actionsSettingsTable = register(tableSpec[string, *ActionsSettings]{
	name: "actionsettings", field: func(t *tables) **table[string, *ActionsSettings] { return &t.actionSettings },
	less: cmp.Less[string], key: func(*ActionsSettings) string { return "" },
})

// ActionsSettingsOf returns the settings in a view, or the defaults. The caller must not change their lists.
func ActionsSettingsOf(v *View) ActionsSettings {
	if s, ok := v.t.actionSettings.get(""); ok {
		return *s
	}
	return ActionsSettings{Host: DefaultActionsHost}
}

// TokenPurpose is the purpose with which Token is sealed, without a tenant. It ties the token to the host.
func (s ActionsSettings) TokenPurpose() string { return "the token for actions from " + s.Host }

// PublicTokenPurpose is the same for PublicToken.
func (s ActionsSettings) PublicTokenPurpose() string {
	return "the token for public actions from " + s.Host
}

// Allows reports whether workflows may use the actions and reusable workflows of repo, an OWNER/REPO, at ref.
func (s ActionsSettings) Allows(repo, ref string) bool { return selectsAction(s.Allow, repo, ref) }

// Shares reports whether every tenant may read repo at ref with the host's token.
func (s ActionsSettings) Shares(repo, ref string) bool {
	return s.Token != nil && len(s.Shared) > 0 && selectsAction(s.Shared, repo, ref)
}

// selectsAction reports whether no pattern with "!" matches, and one of the others does if there are any.
func selectsAction(patterns []string, repo, ref string) bool {
	limited, listed := false, false
	for _, pattern := range patterns {
		pattern, denies := strings.CutPrefix(pattern, "!")
		repos, refs, hasRef := strings.Cut(pattern, "@")
		matches := matchStars(strings.ToLower(repos), strings.ToLower(repo)) && (!hasRef || matchStars(refs, ref))
		if denies && matches {
			return false
		}
		limited, listed = limited || !denies, listed || matches
	}
	return listed || !limited
}

// matchStars matches a pattern in which * stands for any text.
func matchStars(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	text, ok := strings.CutPrefix(text, parts[0])
	if !ok || len(parts) == 1 {
		return ok && text == ""
	}
	for _, part := range parts[1 : len(parts)-1] {
		if _, text, ok = strings.Cut(text, part); !ok {
			return false
		}
	}
	return strings.HasSuffix(text, parts[len(parts)-1])
}

var (
	actionsHost   = regexp.MustCompile(`^https?://(\w[\w.-]*|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[\w~-][\w.~-]*)*$`)
	actionPattern = regexp.MustCompile(`^!?(\*|[\w.*-]+/[\w.*-]+)(@[\w.*/+@-]+)?$`)
	runnerWord    = lazyregexp.New(`^[^\s\pC]+$`)
)

// Check validates the settings.
func (s ActionsSettings) Check() error {
	switch {
	case len(s.Host) > 1024 || !actionsHost.MatchString(s.Host):
		return ci.FieldErrorf(ci.Invalid, "host", "the host of actions must be a URL such as https://git.example.com, without a login")
	case len(s.CACert) > ci.MaxSecretSize:
		return ci.FieldErrorf(ci.Invalid, "ca_pem", "the CA certificates may have at most %d KiB", ci.MaxSecretSize>>10)
	case s.Username != "" && (!runnerWord.MatchString(s.Username) || len(s.Username) > maxRunnerWord):
		return ci.FieldErrorf(ci.Invalid, "username", "the user name must be one word of at most %d bytes", maxRunnerWord)
	case s.Token != nil && len(s.Shared) == 0:
		return ci.FieldErrorf(ci.Invalid, "shared",
			"the token is used only for shared repositories, which every tenant can then read: name them, as in acme/action-*")
	case s.Token == nil && (len(s.Shared) > 0 || s.Username != ""):
		return ci.FieldErrorf(ci.Invalid, "token", "shared repositories and a user name need a token for %s", s.Host)
	case len(s.Runners) > maxActionRunners:
		return ci.FieldErrorf(ci.Invalid, "runners", "the cluster can have at most %d runners", maxActionRunners)
	}
	if err := cmp.Or(checkActionPatterns("allow", s.Allow), checkActionPatterns("shared", s.Shared)); err != nil {
		return err
	}
	for i, r := range s.Runners {
		if problem := runnerProblem(r); problem != "" {
			return ci.FieldErrorf(ci.Invalid, "runners", "runner %d %s", i+1, problem)
		}
	}
	return nil
}

func checkActionPatterns(field string, patterns []string) error {
	if len(patterns) > maxActionPatterns {
		return ci.FieldErrorf(ci.Invalid, field, "the list has %d patterns; the limit is %d", len(patterns), maxActionPatterns)
	}
	for _, p := range patterns {
		if strings.Contains(p, "docker://") {
			return ci.FieldErrorf(ci.Invalid, field, "%q cannot be enforced: a job can start any image on its own Docker engine", ci.Cut(p, 80))
		}
		if len(p) > 300 || !actionPattern.MatchString(p) {
			return ci.FieldErrorf(ci.Invalid, field,
				"%q is not a pattern such as actions/*, acme/deploy@v2 or !acme/old; it covers a whole repository", ci.Cut(p, 80))
		}
	}
	return nil
}

func runnerProblem(r ci.ActionsRunner) string {
	words := slices.Concat(r.Labels, slices.Sorted(maps.Keys(r.Tags)), slices.Sorted(maps.Values(r.Tags)))
	if r.Queue != "" {
		words = append(words, r.Queue)
	}
	for _, word := range words {
		if len(word) > maxRunnerWord || !runnerWord.MatchString(word) {
			return fmt.Sprintf("has %q: a label, queue or tag is one word of at most %d bytes", ci.Cut(word, 40), maxRunnerWord)
		}
	}
	switch res := r.Resources; {
	case len(r.Labels) == 0 || max(len(r.Labels), len(r.Tags)) > maxRunnerLabels:
		return fmt.Sprintf("needs 1 to %d labels, and can have as many tags", maxRunnerLabels)
	case slices.ContainsFunc(r.Labels, func(label string) bool { return label != strings.ToLower(label) }):
		return "has a label that is not in lower case"
	case r.Image == "" || len(r.Image) > 500:
		return "needs an image name of at most 500 bytes"
	case min(res.MilliCPU, res.Memory, res.Disk, res.Pids) < 0:
		return "has a negative resource"
	}
	return ""
}

// SetActionsSettings replaces the settings for GitHub Actions workflows.
type SetActionsSettings struct{ Settings ActionsSettings }

// Name returns "actions.settings".
func (*SetActionsSettings) Name() string { return "actions.settings" }

func (o *SetActionsSettings) apply(x *tx) error {
	if err := o.Settings.Check(); err != nil {
		return err
	}
	// An audit entry is short, so it has only the parts that differ.
	var before, after []string
	now := o.Settings.describe()
	for i, was := range ActionsSettingsOf(x.view()).describe() {
		if was != now[i] {
			before, after = append(before, was), append(after, now[i])
		}
	}
	x.t.actionSettings.put("", new(o.Settings))
	x.record(ci.AuditEntry{Before: strings.Join(before, "; "), After: cmp.Or(strings.Join(after, "; "), "no change but credentials")}, false)
	return nil
}

func (s ActionsSettings) describe() []string {
	var runners []string
	for _, r := range s.Runners {
		image := r.Image
		if r.User != "" {
			image += " as " + r.User
		}
		runners = append(runners, fmt.Sprintf("%s on %s (queue %q, tags %v, resources %+v)",
			strings.Join(r.Labels, ","), image, r.Queue, r.Tags, r.Resources))
	}
	return []string{
		"host " + s.Host,
		fmt.Sprintf("own CA: %t", s.CACert != ""),
		"shared: " + cmp.Or(strings.Join(s.Shared, " "), "none"),
		"allowed: " + cmp.Or(strings.Join(s.Allow, " "), "all"),
		"runners: " + cmp.Or(strings.Join(runners, ", "), "none"),
		fmt.Sprintf("public token: %t", s.PublicToken != nil),
	}
}

// PinAction records the commit that a run resolved an action to. It changes nothing if the run has one already.
type PinAction struct {
	Run ci.RunID
	Pin ci.ActionPin
}

// Name returns "actions.pin".
func (*PinAction) Name() string { return "actions.pin" }

func (o *PinAction) apply(x *tx) error {
	r, err := x.run(o.Run)
	switch {
	case err != nil:
		return err
	case r.Actions == nil:
		return ci.Errorf(ci.Conflict, "run %s is not of a GitHub Actions workflow", r.ID)
	case PinnedCommit(r.Actions.Pins, o.Pin.Repo, o.Pin.Ref) != "":
		return nil
	}
	if err := CheckPinCount(r.Actions.Pins); err != nil {
		return err
	}
	e := x.edit(r)
	e.run.Actions = new(*r.Actions)
	e.run.Actions.Pins = append(slices.Clone(r.Actions.Pins), o.Pin)
	e.save()
	return nil
}

// CheckPinCount returns an error if a run with these pins cannot have another.
func CheckPinCount(pins []ci.ActionPin) error {
	if len(pins) >= MaxActionPins {
		return ci.Errorf(ci.Exhausted, "a run can use at most %d different actions and remote workflows", MaxActionPins)
	}
	return nil
}

// PinnedCommit returns the commit of repo at ref among pins, or "". Forges ignore the case of a repository's name.
func PinnedCommit(pins []ci.ActionPin, repo, ref string) string {
	for _, p := range pins {
		if p.Ref == ref && strings.EqualFold(p.Repo, repo) {
			return p.Commit
		}
	}
	return ""
}
