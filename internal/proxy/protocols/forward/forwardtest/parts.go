package forwardtest

import (
	"bytes"
	"fmt"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// rememberedGroup is what the log remembers of a group of parts with a request id.
type rememberedGroup struct {
	records []byte
	offsets []uint64
}

// Refuse makes leaders refuse writes to a topic with err, as for a missing right or a limit. Nil allows them again.
func (c *Cluster) Refuse(name string, err error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.refused[name] = err
}

// split returns the records of a batch or part. ok is false if they are malformed or their number differs from count.
func split(records []byte, count uint32) (recs [][]byte, ok bool) {
	recs, ok = testutil.Records[[]byte](records)
	return recs, ok && len(recs) == int(count)
}

// checkParts fails the test if a real node would refuse r as a whole.
func (c *Cluster) checkParts(r *nodev1.AppendRequest) {
	const maxParts, maxBytes, stamp = 64, 1 << 20, 11
	count := uint32(0)
	size := 0
	for i, p := range r.Parts {
		_, ok := split(p.Records, p.Count)
		isComplete := ok && p.Count > 0 && p.Topic != ""
		isBadlyJoined := p.Joined && (i == 0 || len(p.RequestKey) > 0)
		if !isComplete || isBadlyJoined {
			c.t.Errorf("part %d is malformed: %v", i, p)
		}
		count += p.Count
		size += len(p.Records) + stamp*int(p.Count)
	}
	isTooLarge := len(r.Parts) > maxParts || size > maxBytes
	if isTooLarge || count != r.Count {
		c.t.Errorf("a batch of %d records has %d parts with %d records and %d bytes", r.Count, len(r.Parts), count, size)
	}
}

// appendParts judges each group of parts by itself. It adds the results to resp, and returns the first refusal.
// Mu is held.
func (c *Cluster) appendParts(resp *nodev1.AppendResponse, parts []*nodev1.Part, maxRecord int) (refusal error) {
	for len(parts) > 0 {
		n := 1
		for n < len(parts) && parts[n].Joined {
			n++
		}
		before := len(c.Records)
		offsets, err := c.appendGroup(parts[:n], maxRecord)
		if err == nil && len(c.Records) == before {
			resp.Duplicate = true
		}
		for i := range n {
			r := new(nodev1.PartResult)
			if err == nil {
				r.Offset = offsets[i]
			} else {
				r.Error, _ = proto.Marshal(status.Convert(err).Proto())
			}
			resp.Parts = append(resp.Parts, r)
		}
		if refusal == nil {
			refusal = err
		}
		parts = parts[n:]
	}
	return refusal
}

// groupKey returns a key of Cluster.groups.
func groupKey(topic string, requestID []byte) string { return fmt.Sprintf("%s/%x", topic, requestID) }

// appendGroup appends all parts of a group and returns their offsets, or appends none. Mu is held.
func (c *Cluster) appendGroup(group []*nodev1.Part, maxRecord int) (offsets []uint64, err error) {
	var records []byte
	for _, p := range group {
		if err := c.checkPart(p, maxRecord); err != nil {
			return nil, err
		}
		records = append(records, p.Records...)
	}
	key := groupKey(group[0].Topic, group[0].RequestKey)
	if old, ok := c.groups[key]; ok {
		if !bytes.Equal(old.records, records) || len(old.offsets) != len(group) {
			return nil, apierr.RequestIDReused{Offset: old.offsets[0]}
		}
		return old.offsets, nil
	}
	done := group[0].Done
	if done != "" && c.finished[done] {
		return nil, apierr.AlreadyDone{}
	}
	added := map[string]uint64{}
	for _, p := range group {
		next := c.next(p.Topic) + added[p.Topic]
		if p.ExpectedOffset != nil && *p.ExpectedOffset != next {
			return nil, apierr.Conflict{Topic: p.Topic, Expected: *p.ExpectedOffset, Next: next}
		}
		offsets = append(offsets, next)
		added[p.Topic] += uint64(p.Count)
	}
	for _, p := range group {
		recs, _ := split(p.Records, p.Count)
		for _, rec := range recs {
			c.add(p.Topic, rec)
		}
	}
	c.finished[done] = true
	if len(group[0].RequestKey) > 0 {
		c.groups[key] = rememberedGroup{records, offsets}
	}
	return offsets, nil
}

// checkPart returns the refusal of p for its topic or for the size of a record. Mu is held.
func (c *Cluster) checkPart(p *nodev1.Part, maxRecord int) error {
	if c.deleted[p.Topic] {
		return apierr.TopicNotFound{Topic: p.Topic, Why: "it was deleted"}
	}
	recs, _ := split(p.Records, p.Count)
	for i, rec := range recs {
		if maxRecord > 0 && len(rec) > maxRecord {
			return apierr.Invalid{Field: fmt.Sprintf("records[%d]", i), Why: "too large"}
		}
	}
	return c.refused[p.Topic]
}
