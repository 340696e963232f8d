package toolstore

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// model runs builds whose entries name their writers.
type model struct {
	*fixture
	random *rand.Rand
	hosts  []string
}

const modelKeys = 60

func (r role) output(n int) string { return strings.Repeat(fmt.Sprint(r, n), 1+n*n%900) }

func (m *model) role() role { return role{m.random.IntN(2), m.random.IntN(2), m.random.IntN(3)} }

func (m *model) host() string { return m.hosts[m.random.IntN(len(m.hosts))] }

// use fails the test for a hit that no permitted writer has written.
func (m *model) use(s *Session, r role, keys []int) {
	for _, n := range keys {
		got, hit := m.get(s, n)
		if !hit {
			m.put(s, n, r.output(n))
			continue
		}
		permitted := false
		for writer := r; writer.level < len(levels); writer.level++ {
			permitted = permitted || got == writer.output(n)
		}
		if !permitted {
			m.t.Errorf("%v got %.40q for entry %d", r, got, n)
		}
	}
}

func (m *model) object(key string) []byte {
	body, err := m.Fake.Get(m.t.Context(), key, 0, -1)
	if err != nil {
		m.t.Fatal(err)
	}
	data, _ := io.ReadAll(body)
	return data
}

func (m *model) replace(key string, data []byte) {
	_, err := m.Fake.Put(m.t.Context(), key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *model) damage(data []byte) []byte {
	if len(data) == 0 || m.random.IntN(3) == 0 {
		return data[:len(data)/2]
	}
	data[m.random.IntN(len(data))] ^= 1 << m.random.IntN(8)
	return data
}

// forge is a host that has the bucket and a fork's grant. It writes well-formed objects into a higher
// scope, where its plan also names the fork's own packs.
func (m *model) forge() {
	fork := m.role()
	fork.level = 0
	g := fork.grant("0")
	g.Write = g.Read[1+m.random.IntN(2)]
	s := m.open(m.t.TempDir(), g)
	defer s.Close()
	m.use(s, fork, m.random.Perm(modelKeys)[:30])
	s.Finish(m.t.Context(), true)
}

func (m *model) fault() {
	keys := m.Keys()
	pick := func() string { return keys[m.random.IntN(len(keys))] }
	key := pick()
	switch m.random.IntN(7) {
	case 0:
		_ = m.Delete(m.t.Context(), key)
	case 1:
		m.replace(key, m.damage(m.object(key)))
	case 2:
		m.replace(key, m.object(pick()))
	case 3:
		m.forge()
	case 4:
		m.hosts[m.random.IntN(len(m.hosts))] = m.t.TempDir()
	case 5:
		m.lostPut.Store(m.puts.Load() + 1 + m.random.Int64N(6))
	case 6:
		files, _ := filepath.Glob(m.host() + "/*/entries/*")
		for group := range slices.Chunk(files, 5) {
			data, _ := os.ReadFile(group[0])
			_ = os.Chmod(group[0], 0o600)
			_ = os.WriteFile(group[0], m.damage(data), 0o600)
		}
	}
}

// round runs concurrent builds, of which some are killed, while a host evicts and the bucket may fail.
func (m *model) round() {
	var builds sync.WaitGroup
	r := m.role()
	for range 4 {
		r := role{r.tenant, r.link, m.random.IntN(3)}
		s := m.open(m.host(), r.grant(fmt.Sprint(m.random.IntN(2))))
		keys := m.random.Perm(modelKeys)[:12]
		killed := m.random.IntN(6) == 0
		builds.Go(func() {
			defer s.Close()
			m.use(s, r, keys)
			if killed {
				s.mu.Lock()
				s.startUpload(s.uploads)
				s.mu.Unlock()
				return
			}
			s.Finish(m.t.Context(), true)
		})
	}
	m.Down(m.random.IntN(8) == 0)
	h := Host{m.host()}
	for group := range slices.Chunk(h.Copies(), 4) {
		_ = h.Evict(group[0].ID)
	}
	builds.Wait()
	m.Down(false)
	for _, c := range h.Copies() {
		trimEntries(filepath.Join(h.Dir, c.ID, entriesDir), time.Now(), 200<<10)
	}
}

//test:once
func TestNoEntryCrossesItsScope(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	m := &model{newFixture(t), rand.New(rand.NewPCG(testkit.Seed(t), 0)), []string{t.TempDir(), t.TempDir(), t.TempDir()}}
	m.forge()
	m.forge()
	for range 40 {
		m.round()
		m.fault()
		m.fault()
	}
	// The damaged cache recovers, and concurrent writers that merge the index lose nothing.
	m.lostPut.Store(0)
	const writers = 3 * mergeAt
	var builds sync.WaitGroup
	for keys := range slices.Chunk(m.random.Perm(writers*5), 5) {
		s := m.open(t.TempDir(), protected.grant("0"))
		builds.Go(func() {
			m.use(s, protected, keys)
			s.Finish(t.Context(), true)
		})
	}
	builds.Wait()
	s := m.open(t.TempDir(), protected.grant("new"))
	for n := modelKeys; n < writers*5; n++ {
		got, _ := m.get(s, n)
		if got != protected.output(n) {
			t.Errorf("entry %d is %.40q", n, got)
		}
	}
}
