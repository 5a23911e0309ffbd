package produce

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// The proxy itself refuses records above the leader's size limit. The leader would refuse the whole part, which has
// records of other clients, and would still append the later records of a ProduceStream. So an appender makes no batch
// until the header of its stream has told the limit.

// noteHeader reads the leader's size limit from the header of the open stream, and lets new batches go.
func (a *appender) noteHeader(header metadata.MD) {
	var res results
	a.mu.Lock()
	a.hasHeader = true
	if v := header.Get(record.MetadataMaxRecordSize); len(v) == 1 {
		a.maxRecord, _ = strconv.Atoi(v[0]) // a malformed limit leaves the check to the leader
	}
	for _, c := range slices.Clone(a.queue.heap) {
		a.refuseTooLarge(c, &res)
	}
	if a.queue.n == 0 && len(a.inflight) == 0 && !a.paused {
		a.setStalled(0) // no acknowledgement will follow, so the proxy would report a healthy leader as stalled
	}
	a.wake()
	a.mu.Unlock()
	res.deliver(a.svc)
}

// refuseTooLarge refuses the oversized records that c queued before the limit was known. mu is held.
func (a *appender) refuseTooLarge(c *client, res *results) {
	var next *op
	for o := c.waiting.head; o != nil; o = next {
		next = o.next
		err := a.checkSize(o)
		if err == nil {
			continue
		}
		if o.lane != nil {
			a.truncateLane(o, err, res)
			return
		}
		a.queue.remove(o)
		res.add(o, 0, false, err)
	}
}

// truncateLane drops a waiting op of a ProduceStream and all later ones. The stream ends with err once its earlier
// records have their outcomes: the client takes an error for that of its oldest record without a response. mu is held.
func (a *appender) truncateLane(first *op, err error, res *results) {
	first.client.truncated = true
	var dropped load
	var next *op
	for o := first; o != nil; o = next {
		next = o.next
		dropped.add(load{1, int64(o.size)})
		a.queue.remove(o)
		res.release(o)
		res.unawaited.pushBack(o)
	}
	first.lane.truncate(dropped, err)
}

// checkSize returns an error if the leader is known to refuse a record in o.rec for its size. mu is held.
func (a *appender) checkSize(o *op) error {
	switch {
	case a.maxRecord <= 0:
		return nil
	case !o.isRun():
		return checkRecordSize(o.rec, a.maxRecord)
	}
	for rest := o.rec; len(rest) > a.maxRecord; {
		var rec []byte
		rec, rest, _ = record.Cut(rest) // the parser has made the run
		if err := checkRecordSize(rec, a.maxRecord); err != nil {
			return err
		}
	}
	return nil
}

// isAboutOneRecord returns whether the leader has refused a part for one of its records, and not for its topic.
func isAboutOneRecord(err error) bool {
	invalid, ok := errors.AsType[apierr.Invalid](err)
	return ok && strings.HasPrefix(invalid.Field, "records[")
}
