package doctor

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/bucketprobe"
)

// Certificates last a day and begin a little early: a clock that is minutes off is
// noticed first by them.
const (
	skewWarn = 5 * time.Second
	skewFail = 2 * time.Minute
)

// Certificate checks a node's certificate.
func Certificate(begin, end, now time.Time) Finding {
	const check = "certificate"
	switch {
	case now.Before(begin):
		return bad(check, Fail, "set the clock of this host", "it is not valid before %s, and this host's time is %s", begin.UTC().Format(time.DateTime), now.UTC().Format(time.DateTime))
	case now.After(end):
		return bad(check, Fail, "start the agent, which then rejoins; if it is running, its log says why it cannot", "it expired at %s UTC", end.UTC().Format(time.DateTime))
	case end.Sub(now) < end.Sub(begin)/4:
		return bad(check, Warn, "check the agent's log: the certificate should have been renewed", "it expires in %s", end.Sub(now).Round(time.Minute))
	default:
		return ok(check, "valid for another %s, and renewed automatically", end.Sub(now).Round(time.Minute))
	}
}

// Coordinator checks the way to a coordinator's node port, and this host's clock by its.
func Coordinator(ctx context.Context, addr string, cfg *tls.Config) []Finding {
	check := "coordinator " + addr
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	transport := httptransport.New(&http.Transport{TLSClientConfig: cfg, ForceAttemptHTTP2: true, DisableKeepAlives: true})
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, "https://"+addr+"/program/", nil)
	if err != nil {
		return []Finding{bad(check, Fail, "correct the address", "%v", err)}
	}
	began := time.Now()
	res, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		do := "check that it is running, and that firewalls allow TCP connections from this host"
		if strings.Contains(err.Error(), "certificate") {
			do = "compare the clocks; if they agree, join again with a new token"
		}
		return []Finding{bad(check, Fail, do, "%v", err)}
	}
	_ = res.Body.Close() // it has none
	now := time.Now()
	found := []Finding{ok(check, "answers in %s", now.Sub(began).Round(time.Millisecond))}
	if there, err := http.ParseTime(res.Header.Get("Date")); err == nil {
		found = append(found, judgeClock(addr, now.Sub(there)-time.Second/2)) // Date has whole seconds
	}
	return found
}

func judgeClock(addr string, ahead time.Duration) Finding {
	const check = "clock"
	do := "enable NTP on both hosts: timedatectl set-ntp true"
	off := ahead.Abs().Round(time.Second)
	switch {
	case off >= skewFail:
		return bad(check, Fail, do, "%s off that of %s", off, addr)
	case off >= skewWarn:
		return bad(check, Warn, do, "%s off that of %s", off, addr)
	default:
		return ok(check, "agrees with that of %s", addr)
	}
}

// Bucket checks that the bucket can be written and read.
func Bucket(ctx context.Context, cfg objectstore.Config, prefix string) Finding {
	const check = "S3"
	where := cfg.Bucket
	if cfg.Endpoint != "" {
		where += " at " + cfg.Endpoint
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	began := time.Now()
	b, err := objectstore.Open(ctx, cfg)
	if err == nil {
		defer b.Close()
		err = bucketprobe.Run(ctx, b, prefix)
	}
	if err != nil {
		return bad(check, Fail, "check that the endpoint is reachable from here, that the bucket exists, and that the keys may read, write and delete in it; "+
			"behind a proxy or a private CA, check network.proxy with its password, and network.ca_file", "bucket %s: %v", where, err)
	}
	return ok(check, "bucket %s: wrote and read an object in %s", where, time.Since(began).Round(time.Millisecond))
}

// BucketClock compares this host's clock with the object store's, which refuses the signatures of a
// wrong one. It returns nothing if the store does not answer.
func BucketClock(ctx context.Context, cfg objectstore.Config) []Finding {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	b, err := objectstore.Open(ctx, cfg)
	if err != nil {
		return nil
	}
	defer b.Close()
	endpoint := b.Location().Endpoint
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, endpoint.String(), nil)
	if err != nil {
		return nil
	}
	client := *b.LinkClient()
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	res, err := client.Do(req) // a refusal has a date too
	if err != nil {
		return nil
	}
	defer res.Body.Close()
	there, err := http.ParseTime(res.Header.Get("Date"))
	if err != nil {
		return nil
	}
	return []Finding{judgeClock("the bucket at "+endpoint.Host, time.Since(there)-time.Second/2)}
}

// Port checks that an address can be listened on.
func Port(ctx context.Context, name, addr string) Finding {
	check := "port of " + name
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return bad(check, Warn, "nothing if a coordinator runs here; otherwise find the process that uses it: ss -ltnp", "%s is in use", addr)
	case err != nil:
		return bad(check, Fail, "choose another address", "cannot listen on %s: %v", addr, err)
	}
	_ = ln.Close() // it was only tried
	return ok(check, "%s is free", addr)
}
