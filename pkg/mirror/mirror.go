package mirror

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/net/linger"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/process/named"
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Mirror copies from a source to a target. Any goroutine may call Last; the other methods run one at a time.
type Mirror struct {
	cfg            config.Mirror
	source, target cluster
	log            hclog.Logger
	events         *events.Log
	period         time.Duration // between two surveys, before comparison.extraPause is added
	resume         time.Time     // when the rate allows the next copy

	leavesNoGap bool

	last                     atomic.Pointer[Status]
	records, bytes, failures atomic.Uint64
}

// Open loads the certificates of the clusters that have addresses. It connects at the first call.
func Open(file config.MirrorFile, log hclog.Logger) (*Mirror, error) {
	cfg := file.Mirror
	m := &Mirror{cfg: cfg, log: log, events: events.New(), period: time.Second}
	m.last.Store(&Status{State: "starting", Topics: []TopicStatus{}, MayRepeat: []Consumer{}, Problems: []string{"the mirror has not compared the clusters yet"}, At: time.Now()})
	found := checkPatterns(cfg)
	open := func(role, path string, end config.MirrorCluster) cluster {
		c := cluster{role: role, configured: end.Addresses, leaderTimeout: cfg.Timeout, dialer: linger.Dial}
		if len(c.configured) > 0 {
			var more config.Findings
			c.tls, more = named.Certificate(path, end.TLS, named.Holder{Role: tlsconf.RoleAdmin, SPIFFERoles: file.SPIFFERoles})
			found = append(found, more...)
		}
		return c
	}
	m.source = open("source", "mirror.from.tls", cfg.From)
	m.target = open("target", "mirror.to.tls", cfg.To)
	return m, file.Found(found)
}

func checkPatterns(cfg config.Mirror) config.Findings {
	if err := entry.Patterns(cfg.Topics).Check(); err != nil {
		return config.Findings{{Path: "mirror.topics", Err: err}}
	}
	return nil
}

// Check returns why a mirror could not start with a loaded configuration, as a *config.Error. It connects to no
// cluster, and reads the certificates only if files is set.
func Check(file config.MirrorFile, files bool) error {
	found := checkPatterns(file.Mirror)
	missing := errors.New("required: the host:port RPC addresses of nodes")
	if len(file.Mirror.From.Addresses) == 0 {
		found = append(found, config.Finding{Path: "mirror.from.addresses", Err: missing})
	}
	if len(file.Mirror.To.Addresses) == 0 {
		found = append(found, config.Finding{Path: "mirror.to.addresses", Err: missing})
	}
	if found != nil || !files {
		return file.Found(found)
	}
	_, err := Open(file, hclog.NewNullLogger())
	return err
}

// SetDialer replaces the operating system's network, for tests in virtual time. It must come before the first call.
//
// This method is not part of the stable API.
func (m *Mirror) SetDialer(dial func(ctx context.Context, address string) (net.Conn, error)) {
	m.source.dialer = dial
	m.target.dialer = dial
}

// Close ends the connections.
func (m *Mirror) Close() {
	m.source.close()
	m.target.close()
}

// compare describes the topics of a link in both clusters. If only the source fails, it returns the error together with
// a comparison that describes only the target.
func (m *Mirror) compare(ctx context.Context, link *nodev1.MirrorLink) (*comparison, error) {
	return m.compareWith(ctx, link, nodev1.QueueDetail_QUEUE_DETAIL_HEADS)
}

// compareWith is compare with the given detail of the source's queues.
func (m *Mirror) compareWith(ctx context.Context, link *nodev1.MirrorLink, detail nodev1.QueueDetail) (*comparison, error) {
	req := &nodev1.DescribeRequest{Patterns: link.GetPatterns(), QueueDetail: detail}
	wantsPages := detail == nodev1.QueueDetail_QUEUE_DETAIL_PAGES
	if wantsPages {
		req.QueueDetail = nodev1.QueueDetail_QUEUE_DETAIL_SUMS
	}
	// Describe the target first. Otherwise another mirror could copy more in between, and the source would seem to have
	// lost records.
	target, err := m.target.describe(ctx, req)
	if err != nil {
		return nil, err
	}
	if now := linkTo(target, link.GetPeer()); stateOf(now) == entry.Promote {
		link = now
	}
	if m.source.id != link.GetPeer() {
		return compare(nil, target, link, nil), nil
	}
	req = &nodev1.DescribeRequest{Patterns: link.GetPatterns(), QueueDetail: detail, Copied: map[uint64]uint64{}, Dated: map[string]uint64{}}
	isPromoted := stateOf(link) == entry.Promote
	for _, t := range target.GetTopics() {
		if wantsPages {
			req.Held = append(req.Held, t.GetQueues()...)
		}
		o := t.GetOrigin()
		if o.GetClusterId() == link.GetPeer() {
			req.Copied[o.GetTopicId()] = o.GetCopied()
		}
		switch {
		case isPromoted && o.GetCopied() > 0:
			req.Dated[t.GetName()] = o.GetCopied() - 1
		case t.GetAppendedUnixNano() != 0:
			req.Dated[t.GetName()] = t.GetNext() - 1
		}
	}
	if isPromoted { // the target's last records may be its own, so ask for the times of the last copied ones
		target, err = m.target.describe(ctx, &nodev1.DescribeRequest{Patterns: link.GetPatterns(), Dated: req.GetDated()})
		if err != nil {
			return nil, err
		}
	}
	source, err := m.source.describe(ctx, req)
	if err != nil {
		return compare(nil, target, link, nil), err
	}
	return m.checkOvertakenStops(ctx, compare(source, target, link, nil))
}
