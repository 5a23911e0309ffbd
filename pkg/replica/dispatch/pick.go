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
	// answerBytes is the size at which an answer takes no more records.
	answerBytes = 1 << 20
	// endAgain is the time after which the leader proposes the end of an attempt again.
	endAgain = time.Second
)

var keySeed = maphash.MakeSeed()

// pick is one scan of a queue on behalf of a receiver. Its methods run with the queue's mu held.
type pick struct {
	*receiver
	catalog.Reading
	now time.Time

	got      []Delivery
	bytes    int
	underWay int           // scanned slots that are leased, delayed, or wait for an earlier record with their key
	ends     []record.Mark // marks for the attempts that the receiver has to end before the next scan
	gone     record.Offset // the receiver has to skip the records below this offset before the next scan; 0: none
	again    time.Time     // when another scan may find more even if nothing else changes; zero: never
}

// pick leases records to the receiver, or finds attempts to end, or finds what to wait for.
func (rc *receiver) pick() (p pick, err error) {
	rc.q.mu.Lock()
	defer rc.q.mu.Unlock()
	p = pick{receiver: rc, now: time.Now()}
	if p.Reading, err = rc.q.refresh(rc.t, rc.name, rc.epoch); err != nil || p.Consumer.Paused || rc.isReplaced() {
		return p, err
	}
	if p.expire(); len(p.ends) == 0 {
		if err = p.repeat(); err == nil && len(p.got) == 0 {
			err = p.lease()
		}
	}
	if len(p.got) > 0 {
		return p, nil // deliver these records; the next scan reports any error
	}
	if lowest, gone := lostToRetention(err); gone {
		p.gone, err = lowest, nil
	} else if err == nil && p.underWay > 0 {
		p.findGone()
	}
	return p, err
}

// findGone sets p.gone past the leading slots whose records retention has deleted while they wait for a retry. Nothing
// reads such a record before its retry is due, so until then it would block its key and take up room in the window.
// findGone stops at the first slot that a worker holds.
func (p *pick) findGone() {
	if p.q.slots[0].term != 0 {
		return
	}
	lowest, _ := p.t.topics.Lowest(p.Topic) // 0 after an error; the next scan tries again
	for i := 0; i < len(p.q.slots) && p.q.slots[i].offset < lowest && p.q.slots[i].term == 0; i++ {
		p.gone = p.q.slots[i].offset + 1
	}
}

// lookAgain requests another scan no later than the given time.
func (p *pick) lookAgain(at time.Time) {
	if p.again.IsZero() || at.Before(p.again) {
		p.again = at
	}
}

// expire collects the attempts whose lease is over.
func (p *pick) expire() {
	for i := range p.q.slots {
		s := &p.q.slots[i]
		if s.term != 0 && !p.now.Before(s.until) && len(p.ends) < entry.MaxMarks {
			m := p.q.receipt(s)
			if !s.foreign {
				m.Action = record.Retry
			}
			s.ending, s.until = true, p.now.Add(endAgain)
			p.ends = append(p.ends, m)
		}
	}
}

func (p *pick) hasRoom() bool { return len(p.got) < p.max && p.bytes < p.room }

// repeat delivers again the records that the named worker already holds. It does not renew their leases, so a record
// that keeps crashing its worker still uses up its attempts.
func (p *pick) repeat() error {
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
	var earlier map[uint64]bool // the keys of the slots scanned so far
	if c.ByKey {
		earlier = make(map[uint64]bool)
	}
	for i := 0; p.hasRoom() && (i < len(q.slots) || q.grow(&p.Reading)); i++ {
		s := &q.slots[i]
		var rec []byte
		if !s.seen {
			if rec, err = p.read(s); err != nil {
				return err
			}
		}
		blocked := earlier[s.key]
		if c.ByKey && s.key != 0 && !s.foreign {
			earlier[s.key] = true
			if at := p.formerLeasesEnd(); s.offset < q.former && p.now.Before(at) {
				blocked = true
				p.lookAgain(at)
			}
		}
		if !p.consider(s) || blocked {
			p.underWay++
			continue
		}
		if rec == nil {
			if rec, err = p.read(s); err != nil {
				return err
			}
		}
		s.lease = lease{term: p.t.number, worker: p.worker, until: p.now.Add(c.Lease)}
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

// consider reports whether s is free. For a leased or delayed slot it requests another scan at the end of the lease or
// delay.
func (p *pick) consider(s *slot) bool {
	switch {
	case s.term != 0:
		p.lookAgain(s.until)
	case p.now.Before(s.due):
		p.lookAgain(s.due)
	default:
		return true
	}
	return false
}

// read returns the record of s, and stores the hash of its key in s. A record that is meant only for another queue
// gets an expired lease, so that pick.expire finishes it.
func (p *pick) read(s *slot) ([]byte, error) {
	rec, err := p.q.read(p.t.topics, p.Topic, s.offset)
	if err != nil || s.seen {
		return rec, err
	}
	s.seen = true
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
	p.got = append(p.got, Delivery{Record: rec, Receipt: p.q.receipt(s), Lease: s.until.Sub(p.now)})
	p.bytes += len(rec)
}
