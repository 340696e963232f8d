package api

import (
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/shared/ci"
)

// editedObject is a message that a request can have as its base. It is nil for an object that does not exist.
type editedObject interface {
	proto.Message
	comparable
}

// checkNew enforces a request's create_only. what names the object, as in "secret DEPLOY_KEY".
func checkNew(createOnly, exists bool, what string) error {
	if createOnly && exists {
		return ci.Errorf(ci.Conflict, "%s already exists; nothing was changed", what)
	}
	return nil
}

// mergeEdit enforces a request's base, if it has one: settings gets the current value of each field that the caller has
// not edited. settingsOf returns the settings that would leave an object as it is.
func mergeEdit[S proto.Message, O editedObject](settings S, base, current O, settingsOf func(O) S, what string) error {
	var none O
	if base == none {
		return nil
	}
	if current == none {
		return errRemovedSinceRead(what)
	}
	conflicts := mergeFields(settings, settingsOf(base), settingsOf(current))
	if len(conflicts) > 0 {
		return errChangedSinceRead(what + " (" + strings.ReplaceAll(strings.Join(conflicts, ", "), "_", " ") + ")")
	}
	return nil
}

// checkUnchanged enforces the base of a request that replaces a whole object. versionOf returns what any change alters.
func checkUnchanged[O editedObject](base, current O, versionOf func(O) O, what string) error {
	var none O
	switch {
	case base == none:
		return nil
	case current == none:
		return errRemovedSinceRead(what)
	case !proto.Equal(versionOf(base), versionOf(current)):
		return errChangedSinceRead(what)
	}
	return nil
}

func errRemovedSinceRead(what string) error {
	return ci.Errorf(ci.Conflict, "%s has been removed since you read it; nothing was changed", what)
}

func errChangedSinceRead(what string) error {
	return ci.Errorf(ci.Conflict, "%s has changed since you read it; nothing was changed, so open it again and repeat your edit", what)
}

// editLocks orders the calls that write one object, so that none comes between another's check and its commit. The
// leader handles all of them. The zero value is ready for use.
type editLocks struct {
	mu    sync.Mutex
	locks map[string]*editLock
}

type editLock struct {
	sync.Mutex
	users int // hold it or wait for it
}

// lock locks the object with a kind and names.
func (l *editLocks) lock(kind string, names ...string) (unlock func()) {
	key := kind + "\x00" + strings.Join(names, "\x00")
	l.mu.Lock()
	if l.locks == nil {
		l.locks = map[string]*editLock{}
	}
	if l.locks[key] == nil {
		l.locks[key] = &editLock{}
	}
	held := l.locks[key]
	held.users++
	l.mu.Unlock()

	held.Lock()
	return func() {
		held.Unlock()
		l.mu.Lock()
		defer l.mu.Unlock()
		held.users--
		if held.users == 0 {
			delete(l.locks, key)
		}
	}
}
