package jobtoken

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	flush = "0000"

	maxPushRefs     = 50
	maxPushCommands = 1 << 20 // bytes
	maxPushBytes    = 2 << 30
)

func packet(text string) string { return fmt.Sprintf("%04x%s", len(text)+4, text) }

// update is one command of a push.
type update struct{ ref, object string }

// readUpdates reads the commands that precede the pack of a push, and the client's capabilities. It accepts nothing that it
// does not understand, because the forge must not find a command that was not checked.
func readUpdates(in io.Reader) (updates []update, capabilities []string, _ error) {
	invalid := func(why string) ([]update, []string, error) {
		return nil, nil, ci.Errorf(ci.Invalid, "cannot accept the push: %s", why)
	}
	for {
		var head [4]byte
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return invalid("its commands are incomplete or too long")
		}
		n, err := strconv.ParseUint(string(head[:]), 16, 16)
		if err == nil && n == 0 {
			return updates, capabilities, nil
		}
		if err != nil || n <= 4 {
			return invalid("it is not in git's format")
		}
		data := make([]byte, n-4)
		if _, err := io.ReadFull(in, data); err != nil {
			return invalid("its commands are incomplete or too long")
		}
		line, offered, _ := strings.Cut(strings.TrimSuffix(string(data), "\n"), "\x00")
		capabilities = append(capabilities, strings.Fields(offered)...)
		switch words := strings.Split(line, " "); {
		case strings.Contains(offered, "push-options"):
			return invalid("push options can change a repository's settings")
		case len(words) == 2 && words[0] == "shallow" && forge.IsCommit(words[1]):
		case len(words) != 3 || !forge.IsCommit(words[0]) || !forge.IsCommit(words[1]) || !forge.IsRef(words[2]):
			return invalid("it is signed, or has a malformed command")
		case len(updates) == maxPushRefs:
			return invalid(fmt.Sprintf("it changes more than %d refs", maxPushRefs))
		default:
			updates = append(updates, update{words[2], words[1]})
		}
	}
}

// push forwards a push to the forge, if the job may change each of its refs.
func (s *Service) push(r *request, m remote, advertise bool) error {
	if err := r.grant.check(true, contents); err != nil {
		return err
	}
	if !m.own {
		return denied("it is limited to %s", r.grant.link.Name)
	}
	a, err := s.accountFor(r)
	if err != nil {
		return err
	}
	m = remote{url: r.grant.link.URL, caCert: a.forge.CACert, credential: ci.GitCredential{Username: a.Username, Password: a.Password}}
	if advertise {
		return links.Explain("", s.forwardGit(r, m, receivePack, nil))
	}
	body, err := requestBody(r)
	if err != nil {
		return err
	}
	var commands bytes.Buffer
	updates, capabilities, err := readUpdates(io.TeeReader(io.LimitReader(body, maxPushCommands), &commands))
	if err != nil {
		return err
	}
	pack := io.LimitReader(body, maxPushBytes)
	if len(updates) == 0 { // git probes with an empty request before a large one
		pack = http.NoBody
	}
	if err := s.admit(r, a, updates); err != nil {
		if !slices.ContainsFunc(capabilities, func(c string) bool { return strings.HasPrefix(c, "report-status") }) {
			return err
		}
		_, _ = io.Copy(io.Discard, pack) // git reads the report only after it has sent everything
		r.w.Header().Set("Content-Type", responseType(receivePack, false))
		_, _ = io.WriteString(r.w, rejection(updates, capabilities, err)) // the client may be gone
		return nil
	}
	return links.Explain("", s.forwardGit(r, m, receivePack, io.MultiReader(&commands, pack)))
}

// admit checks all updates, and then records them.
func (s *Service) admit(r *request, a account, updates []update) error {
	for _, u := range updates {
		branch, isBranch := strings.CutPrefix(u.ref, forge.BranchPrefix)
		switch {
		case !isBranch && !strings.HasPrefix(u.ref, forge.TagPrefix):
			return denied("it can push only branches and tags, not %s", u.ref)
		case protected(r.view, r.grant.link, u.ref):
			return denied("%s is protected", u.ref)
		case !isBranch:
			continue
		}
		guarded, err := s.guardedOnForge(r, a, branch, strings.Trim(u.object, "0") == "")
		if err != nil {
			return links.Explain("", err)
		}
		if guarded {
			return denied("%s is protected on the forge", u.ref)
		}
	}
	for _, u := range updates {
		if err := s.record(r, u); err != nil {
			return err
		}
	}
	return nil
}

// guardedOnForge reports whether a push would use an exemption of Slipway's account from the forge's own protection.
func (s *Service) guardedOnForge(r *request, a account, branch string, deletes bool) (bool, error) {
	rulesets, ok := a.client.(forge.Rulesets)
	if ok {
		return rulesets.PushGuarded(r.Context(), r.grant.link.Name, branch, deletes)
	}
	var found struct{ Protected bool }
	err := s.lookUp(r, a, "/branches/"+strings.ReplaceAll(url.PathEscape(branch), "%2F", "/"), &found)
	if errors.Is(err, forge.ErrNotFound) {
		return false, nil
	}
	return found.Protected, err
}

func (s *Service) record(r *request, u update) error {
	op := &state.RecordJobPush{Run: r.job.Run.ID, Step: r.job.Step.ID, Ref: u.ref, Object: u.object}
	op.Contributors = strings.Join(contributors.LoginsBehind(s.cfg.View(), r.job.Run), "\n")
	_, err := s.cfg.Proposer.Propose(r.Context(), state.Command{Actor: ci.System, Op: op})
	return err
}

// rejection returns the report in which git finds the reason for each ref.
func rejection(updates []update, capabilities []string, reason error) string {
	lines := []string{packet("unpack ok\n")}
	for _, u := range updates {
		lines = append(lines, packet("ng "+u.ref+" "+ci.Cut(strings.Join(strings.Fields(reason.Error()), " "), 500)+"\n"))
	}
	lines = append(lines, flush)
	if !slices.Contains(capabilities, "side-band-64k") {
		return strings.Join(lines, "")
	}
	for i, line := range lines {
		lines[i] = packet("\x01" + line)
	}
	return strings.Join(lines, "") + flush
}
