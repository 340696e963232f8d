package transfer

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

var errOutage = errors.New("outage")

// outcome is the duration and the result of one call.
type outcome struct {
	takes time.Duration
	at    caches.Location
	err   error
}

// script plays outcomes in order, and repeats the last.
type script []outcome

func (s *script) play(ctx context.Context) (caches.Location, error) {
	next := (*s)[0]
	if len(*s) > 1 {
		*s = (*s)[1:]
	}
	select {
	case <-time.After(next.takes):
		return next.at, next.err
	case <-ctx.Done():
		return caches.Location{}, ctx.Err()
	}
}

func times(n int, o outcome) script { return slices.Repeat(script{o}, n) }

func TestFetch(t *testing.T) {
	t.Parallel()
	uploading := outcome{takes: 10 * time.Second}
	uploaded := script{{at: caches.Location{Object: "object"}}}
	down := outcome{err: errOutage}
	replaced := outcome{takes: time.Minute, err: ErrReplaced}
	succeeds := script{{}}
	for name, c := range map[string]struct {
		answers, downloads script
		bestEffort         bool
		want               error
		takes              time.Duration
		announcements      int
	}{
		"a restart during a slow upload": {
			answers: slices.Concat(times(6, uploading), times(30, down), uploaded), downloads: succeeds,
			takes: 90 * time.Second, announcements: 1,
		},
		"two restarts during a slow upload": {
			answers: slices.Concat(times(10, down), times(60, uploading), times(10, down), uploaded), downloads: succeeds,
			takes: 620 * time.Second, announcements: 1,
		},
		"two slow downloads break": {
			answers: uploaded, downloads: slices.Concat(times(2, outcome{takes: 5 * time.Minute, err: errOutage}), succeeds),
			takes: 602 * time.Second,
		},
		"an outage that does not end": {
			answers: slices.Concat(times(6, uploading), script{down}),
			want:    errOutage, takes: time.Minute + MaxOutage, announcements: 1,
		},
		"every slow download breaks": {
			answers: uploaded, downloads: script{{takes: time.Minute, err: errOutage}},
			want: errOutage, takes: 243 * time.Second,
		},
		"an upload that does not end": {
			answers: script{uploading},
			want:    context.DeadlineExceeded, takes: maxWait + MaxOutage, announcements: 1,
		},
		"a lost item": {
			answers: script{{at: caches.Location{Lost: "deleted"}}},
			want:    Lost("deleted"),
		},
		"an outage ends a best effort": {
			answers: script{down}, bestEffort: true,
			want: errOutage,
		},
		"a replaced archive is no outage": {
			answers: uploaded, downloads: slices.Concat(times(2, replaced), succeeds), bestEffort: true,
			takes: 2 * time.Minute,
		},
		"an archive that is always replaced": {
			answers: uploaded, downloads: script{replaced}, bestEffort: true,
			want: ErrReplaced, takes: (maxReplacements + 1) * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				announcements := 0
				fetch := Fetch{
					Ask: func(ctx context.Context, _ string, _, response any) (err error) {
						*response.(*caches.Location), err = c.answers.play(ctx)
						return err
					},
					Find: func(context.Context) (caches.Location, error) { return caches.Location{}, nil },
					Download: func(ctx context.Context, _ caches.Location) error {
						_, err := c.downloads.play(ctx)
						return err
					},
					Waiting: func() { announcements++ },
				}
				if !c.bestEffort {
					fetch.MaxOutage = MaxOutage
				}
				began := time.Now()
				err := fetch.Run(t.Context())
				if !errors.Is(err, c.want) || time.Since(began) != c.takes || announcements != c.announcements {
					t.Errorf("got %v after %s and %d announcements, want %v after %s and %d", err, time.Since(began), announcements, c.want, c.takes, c.announcements)
				}
			})
		})
	}
}

func TestFetchDropsTheBaseOfAFailedDelta(t *testing.T) {
	t.Parallel()
	err := Fetch{
		Wanted: caches.Wanted{Have: []string{"base"}},
		Ask: func(_ context.Context, _ string, request, response any) error {
			at := response.(*caches.Location)
			at.Object = "object"
			for _, id := range request.(caches.Wanted).Have {
				at.Base = id
			}
			return nil
		},
		Find: func(context.Context) (caches.Location, error) { return caches.Location{}, nil },
		Download: func(_ context.Context, at caches.Location) error {
			if at.Base != "" {
				return errors.New("the base has been deleted")
			}
			return nil
		},
	}.Run(t.Context())
	if err != nil {
		t.Error(err)
	}
}

// needsOf answers with each producer's Step as its need. Only pending steps are awaited.
func needsOf(t *testing.T, leaving, draining bool, producers ...caches.Producer) Needs {
	t.Helper()
	needs, err := AskNeeds(t.Context(), func(_ context.Context, _ string, request, response any) error {
		answer := response.(*caches.Needs)
		answer.Draining = draining
		for _, p := range request.([]caches.Producer) {
			verdict := caches.Verdict{Need: caches.Need(p.Step)}
			if verdict.Need == caches.Pending {
				verdict.Access = &caches.Access{Run: p.Run}
			}
			answer.Verdicts = append(answer.Verdicts, verdict)
		}
		return nil
	}, producers, leaving)
	if err != nil {
		t.Fatal(err)
	}
	return needs
}

func TestApply(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for name, c := range map[string]struct {
		before, want caches.Need
		verdicts     []caches.Need
	}{
		"the most urgent need wins":    {before: caches.Pending, verdicts: []caches.Need{caches.ForRerun, caches.ForRetry, caches.ForRerun}, want: caches.ForRetry},
		"no producer":                  {before: caches.Pending, want: caches.Unneeded},
		"a retry has begun":            {before: caches.ForRetry, verdicts: []caches.Need{caches.Pending}, want: caches.Pending},
		"unchanged":                    {before: caches.ForRerun, verdicts: []caches.Need{caches.ForRerun}, want: caches.ForRerun},
		"archived with a known result": {before: caches.ForRerun, verdicts: []caches.Need{caches.Unknown}, want: caches.ForRerun},
		"archived before its result":   {before: caches.Pending, verdicts: []caches.Need{caches.Unknown}, want: caches.ForRetry},
	} {
		var producers []caches.Producer
		for _, need := range c.verdicts {
			producers = append(producers, caches.Producer{Step: string(need)})
		}
		got := needsOf(t, false, false, producers...).Apply(Hold{Need: c.before}, now, producers...)
		if got.Need != c.want || got.Since.Equal(now) != (c.want != c.before) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

func TestHoldsDoNotExpireUnanswered(t *testing.T) {
	t.Parallel()
	failing := func(context.Context, string, any, any) error { return ci.Errorf(ci.Unavailable, "no answer") }
	_, err := AskNeeds(t.Context(), failing, []caches.Producer{{Run: "r"}}, false)
	if err == nil {
		t.Error("an outage counts as an answer")
	}
}

func TestHandOver(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		leaving, draining bool
		need              caches.Need
		upload, want      error
	}{
		"staying":  {upload: errOutage},
		"leaving":  {leaving: true, upload: errOutage, want: errOutage},
		"draining": {draining: true, upload: errOutage, want: errOutage},
		"finished": {leaving: true, need: caches.ForRerun, upload: errOutage},
		"lost":     {leaving: true, upload: Lost("deleted")},
	} {
		producer := caches.Producer{Step: string(c.need)}
		err := needsOf(t, c.leaving, c.draining, producer).HandOver(producer, func(caches.Access) error { return c.upload })
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestExpired(t *testing.T) {
	t.Parallel()
	now := time.Now()
	holds := []Hold{
		{Run: "waiting", Need: caches.Pending, Since: now.Add(-10 * caches.RetryWindow)},
		{Run: "unneeded", Need: caches.Unneeded, Since: now},
		{Run: "failed", Need: caches.ForRetry, Since: now.Add(-time.Hour)},
		{Run: "failed long ago", Need: caches.ForRetry, Since: now.Add(-caches.RetryWindow)},
		{Run: "passed last", Need: caches.ForRerun, Since: now},
		{Run: "passed last", Need: caches.ForRerun, Since: now},
		{Run: "passed first", Need: caches.ForRerun, Since: now.Add(-time.Minute)},
		{Run: "passed second", Need: caches.ForRerun, Since: now.Add(-time.Minute)},
	}
	expired := Limits{caches.ForRetry: 2, caches.ForRerun: 2}.Expired(holds, now)
	var got []ci.RunID
	for _, h := range holds {
		if expired(h) {
			got = append(got, h.Run)
		}
	}
	if !slices.Equal(got, []ci.RunID{"unneeded", "failed long ago", "passed first"}) {
		t.Errorf("expired: %q", got)
	}
}
