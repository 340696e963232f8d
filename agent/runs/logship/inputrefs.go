package logship

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	packedRefsFile = ".git/packed-refs"
	maxPackedRefs  = 64 << 20
)

// restorePackedRefs writes the refs that a step has packed, as `git gc` does, beside those of the checkout.
// It returns their paths. As in git, a restored loose ref takes precedence.
func (s *Shipper) restorePackedRefs(ctx context.Context, root *os.Root, packed inputFile, restored map[string]inputFile, waiting storeWait, say func(string)) ([]string, error) {
	if packed.Size > maxPackedRefs {
		say(fmt.Sprintf("warning: the packed git refs of step %s exceed %d MiB, and are not restored", packed.step, maxPackedRefs>>20))
		return nil, nil
	}
	const temporary = packedRefsFile + ".input"
	packed.Mode = 0o600
	err := s.download(ctx, root, temporary, packed, waiting)
	if err != nil {
		return nil, err
	}
	text, err := root.ReadFile(temporary)
	err = errors.Join(err, root.Remove(temporary))
	if err != nil {
		return nil, err
	}
	refs, omitted := portableRefs(string(text))
	if len(omitted) > 0 {
		say(fmt.Sprintf("inputs: packed git refs that are not at a branch's tip, such as %s, come only from this step's checkout", omitted[0]))
	}
	var names []string
	for ref, object := range refs {
		name := ".git/" + ref
		if _, loose := restored[name]; loose {
			continue
		}
		err = prepareTarget(root, name)
		if err != nil {
			return nil, err
		}
		err = root.WriteFile(name, []byte(object+"\n"), 0o644)
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// portableRefs selects the local branches of a packed-refs file, and the refs at their tips. Other refs may
// name objects that only the producer's mirror has. Git cannot be asked, because a step wrote its settings.
func portableRefs(text string) (refs map[string]string, omitted []string) {
	if !strings.HasPrefix(text, "# pack-refs") { // a checkout's own file has no header
		return nil, nil
	}
	refs = map[string]string{}
	commits := map[string]string{}
	tips := map[string]bool{}
	var name string
	for line := range strings.SplitSeq(text, "\n") {
		peeled, annotated := strings.CutPrefix(line, "^")
		if annotated {
			commits[name] = peeled
			continue
		}
		var object string
		object, name, _ = strings.Cut(line, " ")
		if !strings.HasPrefix(name, "refs/") || strings.HasPrefix(name, "refs/remotes/") || !fs.ValidPath(name) {
			continue
		}
		refs[name] = object
		commits[name] = object
		if strings.HasPrefix(name, "refs/heads/") {
			tips[object] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(refs)) {
		if !tips[commits[name]] {
			omitted = append(omitted, name)
			delete(refs, name)
		}
	}
	return refs, omitted
}
