package dispatch

import (
	"hash/maphash"
	"strings"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
)

const (
	// maxAnswerBytes is the size at which an answer takes no more records.
	maxAnswerBytes = 1 << 20
	// endRetryInterval is the time after which the leader proposes the end of an attempt again.
	endRetryInterval = time.Second
)

var keySeed = maphash.MakeSeed()

// pick is one scan of a queue on behalf of a receiver. Its methods run with the queue's mu held.
type pick struct {
	*receiver
	catalog.ConsumerView
	now time.Time

	deliveries []Delivery
	bytes      int
	inFlight   int           // scanned slots that are leased, delayed, or wait for an earlier record with their key
	expired    []record.Mark // marks for the attempts that the receiver has to end before the next scan
	skipBelow  record.Offset // the receiver has to skip the records below this offset before the next scan; 0: none
	rescanAt   time.Time     // when another scan may find more even if nothing else changes; zero: never
}

// pick leases records to the receiver, or finds attempts to end, or finds what to wait for.
func (rc *receiver) pick() (p pick, err error) {
	rc.q.mu.Lock()
	defer rc.q.mu.Unlock()
	p = pick{receiver: rc, now: time.Now()}
	if p.ConsumerView, err = rc.q.refresh(rc.t, rc.name, rc.epoch); err != nil || p.Consumer.Paused || rc.isReplaced() {
		return p, err
	}
	if p.expire(); len(p.expired) == 0 {
		if err = p.redeliver(); err == nil && len(p.deliveries) == 0 {
			err = p.lease()
		}
	}
	if len(p.deliveries) > 0 {
		err = p.settle() // deliver these records; the next scan reports an earlier error
		return p, err
	}
	if lowest, gone := lostToRetention(err); gone {
		p.skipBelow, err = lowest, nil
	} else if err == nil && p.inFlight > 0 {
		p.findDeleted()
	}
	return p, err
}

// findDeleted sets p.skipBelow past the leading slots whose records retention has deleted while they wait for a retry.
// Nothing reads such a record before its retry is due, so until then it would block its key and take up room in the
// window. findDeleted stops at the first slot that a worker holds.
func (p *pick) findDeleted() {
	if p.q.slots[0].term != 0 {
		return
	}
	lowest, _ := p.t.topics.Lowest(p.Topic) // 0 after an error; the next scan tries again
	for i := 0; i < len(p.q.slots) && p.q.slots[i].offset < lowest && p.q.slots[i].term == 0; i++ {
		p.skipBelow = p.q.slots[i].offset + 1
	}
}

// scheduleRescan requests another scan no later than the given time.
func (p *pick) scheduleRescan(at time.Time) {
	if p.rescanAt.IsZero() || at.Before(p.rescanAt) {
		p.rescanAt = at
	}
}

// expire collects the attempts whose lease is over.
func (p *pick) expire() {
	for i := range p.q.slots {
		s := &p.q.slots[i]
		if s.isOffer && !p.now.Before(s.until) {
			s.lease = lease{}
		}
		if s.term != 0 && !p.now.Before(s.until) && len(p.expired) < entry.MaxMarks {
			m := p.q.receipt(s)
			if !s.foreign {
				m.Action = record.Retry
			}
			s.ending, s.until = true, p.now.Add(endRetryInterval)
			p.expired = append(p.expired, m)
		}
	}
}

func (p *pick) hasRoom() bool { return len(p.deliveries) < p.max && p.bytes < p.maxBytes }

// redeliver delivers again the records that the named worker already holds. It does not renew their leases, so a record
// that keeps crashing its worker still uses up its attempts.
func (p *pick) redeliver() error {
	for i := 0; p.worker.name != "" && i < len(p.q.slots) && p.hasRoom(); i++ {
		if s := &p.q.slots[i]; s.worker == p.worker && s.isHeld(p.now) {
			rec, err := p.read(s)
			if err != nil {
				return err
			}
			p.deliver(s, rec)
		}
	}
	return nil
}

// lease delivers the first free records.
func (p *pick) lease() (err error) {
	q, c := p.q, p.Consumer
	var seenKeys map[uint64]bool // the keys of the slots scanned so far
	if c.ByKey {
		seenKeys = make(map[uint64]bool)
	}
	for i := 0; p.hasRoom() && (i < len(q.slots) || q.grow(&p.ConsumerView)); i++ {
		s := &q.slots[i]
		var rec []byte
		if !s.isRead {
			if rec, err = p.read(s); err != nil {
				return err
			}
		}
		blocked := seenKeys[s.key]
		if c.ByKey && s.key != 0 && !s.foreign {
			seenKeys[s.key] = true
			if at := p.formerLeasesEnd(); s.offset < q.formerLeasesBelow && p.now.Before(at) {
				blocked = true
				p.scheduleRescan(at)
			}
		}
		if !p.checkFree(s) || blocked {
			p.inFlight++
			continue
		}
		if rec == nil {
			if rec, err = p.read(s); err != nil {
				return err
			}
		}
		s.lease = lease{term: p.t.number, worker: p.worker, until: p.now.Add(min(c.Lease, offerTime)), isOffer: true}
		p.deliver(s, rec)
	}
	return nil
}

// formerLeasesEnd returns when all leases of earlier leaders are over.
func (p *pick) formerLeasesEnd() time.Time {
	if p.Consumer.Term >= p.t.number {
		return time.Time{}
	}
	return p.t.began.Add(max(p.Consumer.Lease, time.Unix(0, p.Consumer.LeasedUntil).Sub(p.t.began)))
}

// checkFree reports whether s is free. For a leased or delayed slot it requests another scan at the end of the lease or
// delay.
func (p *pick) checkFree(s *slot) bool {
	switch {
	case s.term != 0:
		p.scheduleRescan(s.until)
	case p.now.Before(s.due):
		p.scheduleRescan(s.due)
	default:
		return true
	}
	return false
}

// read returns the record of s, and stores the hash of its key in s. A record that is meant only for another queue
// gets an expired lease, so that pick.expire finishes it.
func (p *pick) read(s *slot) ([]byte, error) {
	rec, err := p.q.read(p.t.topics, p.Topic, s.offset)
	if err != nil || s.isRead {
		return rec, err
	}
	s.isRead = true
	if key := record.KeyField(rec); len(key) > 0 {
		s.key = maphash.Bytes(keySeed, key) | 1
	}
	if topic, queue, _ := strings.Cut(string(record.Header(rec, record.HeaderOnlyQueue)), "/"); topic == p.name.Topic && queue != "" && queue != p.name.Name {
		s.foreign, s.lease = true, lease{term: p.t.number, until: p.now, ending: true}
	}
	return rec, nil
}

func (p *pick) deliver(s *slot, rec []byte) {
	if record.Header(rec, record.HeaderOnlyQueue) != nil { // a worker may copy its input's headers to its output
		rec = record.WithoutHeaders(rec, record.HeaderOnlyQueue)
	}
	p.deliveries = append(p.deliveries, Delivery{Record: rec, Receipt: p.q.receipt(s), Lease: s.until.Sub(p.now)})
	p.bytes += len(rec)
}
