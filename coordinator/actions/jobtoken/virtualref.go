package jobtoken

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// forwardRefs forwards a request for the list of refs, in which ref then names the run's commit. The
// github.ref of a pull request or a merge group is missing on the forge, or names another commit.
func (s *Service) forwardRefs(r *request, m remote, body io.Reader, ref string) error {
	resp, err := s.callGit(r, m, uploadPack, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	r.w.Header().Set("Content-Type", responseType(uploadPack, body == nil))
	out := &response{w: r.w}
	buffered := bufio.NewWriter(out)
	err = replaceRef(buffered, bufio.NewReader(resp.Body), ref, r.job.Run.Source.SHA, body != nil)
	if err == nil {
		err = buffered.Flush()
	}
	return out.finish(err)
}

// replaceRef copies packets, and adds ref at the end of the list of refs. inList is true for the answer to ls-refs, which may be empty.
func replaceRef(out io.Writer, in io.Reader, ref, commit string, inList bool) error {
	for {
		head := make([]byte, 4)
		_, err := io.ReadFull(in, head)
		if errors.Is(err, io.EOF) {
			return nil
		}
		size, invalid := strconv.ParseUint(string(head), 16, 16)
		if err != nil || invalid != nil {
			return fmt.Errorf("%w: the list of refs is incomplete", forge.ErrUnavailable)
		}
		line := make([]byte, max(size, 4)-4)
		if _, err := io.ReadFull(in, line); err != nil {
			return fmt.Errorf("%w: %w", forge.ErrUnavailable, err)
		}
		text := string(head) + string(line)
		id, name, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
		inList = inList || forge.IsCommit(id)
		switch {
		case name == ref:
			continue
		case size == 0 && inList:
			text = packet(commit+" "+ref+"\n") + text
		}
		if _, err := io.WriteString(out, text); err != nil {
			return err
		}
	}
}
