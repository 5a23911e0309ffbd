package proxy

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// extentTimeout is how long the page waits for the offsets of a topic.
const extentTimeout = time.Second

// extent is the range of the listener's topic, as a node last reported it. Viewers of the page share it.
type extent struct {
	mu           sync.Mutex
	at           record.Position // the newest position before the node was asked; guarded by mu, as is the rest
	id           uint64
	lowest, next record.Offset
}

// highestPosition returns the highest position that any node reports.
func (p *Proxy) highestPosition() (position record.Position) {
	for _, n := range p.control.Status().Nodes {
		position = max(position, n.Position)
	}
	return position
}

// boundsForPage returns the id and the offsets [lowest, next) of the listener's topic. It asks a node if
// the position has moved since it last did.
func (p *Proxy) boundsForPage() (id uint64, lowest, next record.Offset) {
	position := p.highestPosition()
	e := &p.extent
	// The lock covers the call, or each viewer of the page would make its own.
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.at == position {
		return e.id, e.lowest, e.next
	}
	ctx, cancel := context.WithTimeout(context.Background(), extentTimeout)
	defer cancel()
	got, err := p.forward.Reads.Extent(ctx, p.principal(), position)
	switch {
	case err == nil:
		e.at = position
		e.id = got.GetTopicId()
		e.lowest = record.Offset(got.GetLowest())
		e.next = record.Offset(got.GetNext())
	case errors.As(err, new(apierr.PermissionDenied)):
		e.at = position
		e.next = max(e.next, 1) // the page then tries a read, and shows the refusal
	}
	return e.id, e.lowest, e.next
}

// topic returns the topic that calls of log.v1.Log on the listener read and write.
func (p *Proxy) topic() string { return cmp.Or(p.cfg.Listener.Topic, record.DefaultTopic) }

// topicsForPage returns all topics on which the proxy's own principal has a right.
func (p *Proxy) topicsForPage(ctx context.Context) (all []adminpage.Topic, _ error) {
	req := new(logv1.ListTopicsRequest)
	for {
		page, err := p.forward.Topics.ListAs(ctx, p.principal(), req, new(string))
		if err != nil {
			return nil, errorForPage(err)
		}
		for _, t := range page.GetTopics() {
			all = append(all, adminpage.Topic{
				ID: t.GetId(), Name: t.GetName(), Lowest: t.GetLowest(), Next: t.GetNext(), Bytes: t.GetBytes(), Held: t.GetHeldBytes(),
				InGaps: t.GetGapOffsets(), LastWrite: t.GetLastWrite(), Config: apiconf.FromTopic(t),
			})
			req.After = t.GetName()
		}
		if !page.GetMore() {
			return all, nil
		}
	}
}
