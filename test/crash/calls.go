package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/commitlog"
)

// call runs f, which makes one call to the log. The given model is the expected state once the call has returned.
func (s *session) call(what string, after *model, f func() error) error {
	return s.callAs(expectation{what: what, before: s.current, after: after}, f)
}

func (s *session) callAs(e expectation, f func() error) error {
	s.expect(e)
	if err := f(); err != nil {
		return fmt.Errorf("%s: %w", e.what, err)
	}
	s.current = e.after
	s.expect(exactly(e.what+", done", s.current))
	return nil
}

// randomCall makes one randomly chosen call to the log or the store.
func (s *session) randomCall() error {
	type choice struct {
		weight int
		call   func() error
	}
	choices := []choice{
		{20, s.append}, {7, s.truncate}, {6, s.publish}, {2, s.reopen}, {2, s.fullDisk}, {2, s.badDisk}, {2, s.sweep}, {1, s.repair},
	}
	if s.store != nil {
		choices = append(choices, choice{5, s.vote}, choice{5, s.checkpoint}, choice{3, s.retain}, choice{1, s.install})
	} else {
		choices = append(choices, choice{3, s.syncOffsets}, choice{3, s.setStart}, choice{1, s.reset}, choice{4, s.cutCommitted})
	}
	choices[s.cfg.favouredCall%len(choices)].weight += 20
	total := 0
	for _, c := range choices {
		total += c.weight
	}
	n := s.rng.IntN(total)
	for _, c := range choices {
		n -= c.weight
		if n < 0 {
			return c.call()
		}
	}
	return nil
}

// newEntries makes the next n entries.
func (s *session) newEntries(n int) (es []commitlog.Entry) {
	s.term = max(s.term, s.current.term(s.current.last()), 1)
	for i := range uint64(n) {
		s.variant++
		size := s.rng.IntN(260)
		switch s.rng.IntN(16) {
		case 0:
			size = int(s.cfg.segmentBytes) + s.rng.IntN(200) // a segment of its own
		case 1, 2:
			size = 600 + s.rng.IntN(400)
		}
		data := make([]byte, entryHeadBytes+size)
		for k := range data {
			data[k] = byte(s.rng.Uint32())
		}
		index := s.current.last() + 1 + i
		binary.LittleEndian.PutUint64(data, index)
		data[8] = s.variant
		if hasFrame(data) {
			frame := frameOf(data)
			copy(data[len(data)-len(frame):], frame)
		}
		es = append(es, commitlog.Entry{Index: index, Term: s.term, Type: uint8(raft.LogCommand), AppendedAt: int64(1000 + index), Data: data})
	}
	return es
}

func (s *session) append() error {
	es := s.newEntries(1 + s.rng.IntN(5))
	return s.call(fmt.Sprintf("append entries %d to %d", es[0].Index, es[len(es)-1].Index), s.current.withEntries(es), func() error { return s.storeEntries(es) })
}

// appendTwice appends two entries, each with its own write. Recovery never mistakes corruption for a torn tail if a later
// write follows the corruption, even if a power loss has removed the record of the log's durable end.
func (s *session) appendTwice() error {
	for range 2 {
		es := s.newEntries(1)
		if err := s.call("append", s.current.withEntries(es), func() error { return s.storeEntries(es) }); err != nil {
			return err
		}
	}
	return nil
}

// storeEntries stores entries in one call.
func (s *session) storeEntries(es []commitlog.Entry) error {
	if s.store == nil {
		return s.log.Append(es)
	}
	logs := make([]*raft.Log, len(es))
	for i, e := range es {
		logs[i] = &raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), AppendedAt: time.Unix(0, e.AppendedAt), Data: e.Data}
	}
	return s.store.StoreLogs(logs)
}

// firstCuttable returns the index of the first entry that may be cut.
func (s *session) firstCuttable() uint64 { return max(s.current.commit, s.current.start.Index) + 1 }

func (s *session) truncate() error {
	low := s.firstCuttable()
	if s.current.last() < low {
		return s.append()
	}
	from := low + s.rng.Uint64N(s.current.last()-low+1)
	s.term++
	return s.call(fmt.Sprintf("truncate from entry %d of %d", from, s.current.last()), s.current.cut(from), func() error { return s.cut(from) })
}

func (s *session) cut(from uint64) error {
	if s.store != nil {
		return s.store.DeleteRange(from, s.current.last())
	}
	return s.log.TruncateSuffix(from)
}

// cutCommitted tries to cut committed entries, which the log must refuse.
func (s *session) cutCommitted() error {
	if s.knownCommit <= s.current.start.Index {
		return s.append()
	}
	from := s.current.start.Index + 1 + s.rng.Uint64N(s.knownCommit-s.current.start.Index)
	s.expect(exactly("truncate committed entries", s.current))
	var refused *commitlog.CommittedError
	if err := s.log.TruncateSuffix(from); !errors.As(err, &refused) {
		return fmt.Errorf("truncate from entry %d, committed up to %d: %s", from, s.knownCommit, fmt.Sprint(err))
	}
	return nil
}

// publish commits some entries and publishes their batches.
func (s *session) publish() error {
	from := s.current.commit + 1
	if n := len(s.current.batches); n > 0 {
		from = s.current.batches[n-1].Index + 1 // republish the batches that a rewind dropped
	}
	from = max(from, s.current.start.Index+1)
	if s.current.next == s.current.start.Offset {
		from = s.current.start.Index + 1
	}
	if s.current.last() < from {
		return s.append()
	}
	to := from + s.rng.Uint64N(s.current.last()-from+1)
	after := s.current.clone()
	for i := from; i <= to; i++ {
		e, _ := s.current.entry(i)
		after.apply(e, s.cfg.topicsFrom > 0 && i >= s.cfg.topicsFrom)
	}
	fresh := after.batches[len(s.current.batches):]
	after.maxNext = max(after.maxNext, after.next)
	after.commit = max(after.commit, to)
	err := s.call(fmt.Sprintf("publish entries %d to %d", from, to), after, func() error {
		s.log.SetCommitted(to)
		return s.log.Publish(fresh)
	})
	s.knownCommit = max(s.knownCommit, to)
	return err
}

func (s *session) syncOffsets() error {
	after := s.current.clone()
	after.synced = after.next
	return s.call("sync the offset index", after, s.log.SyncOffsets)
}

// startAt returns a log start that lies just after the published batch b.
func startAt(m *model, b commitlog.Applied) commitlog.Start {
	return commitlog.Start{Index: b.Index, Term: m.term(b.Index), Offset: batchEnd(b)}
}

func (s *session) setStart() error {
	if s.current.synced != s.current.next {
		if err := s.syncOffsets(); err != nil {
			return err
		}
	}
	var above []commitlog.Applied
	for i, b := range s.current.batches {
		if b.Index > s.current.start.Index && (i+1 == len(s.current.batches) || s.current.batches[i+1].Index != b.Index) {
			above = append(above, b)
		}
	}
	if len(above) == 0 {
		return s.publish()
	}
	start := startAt(s.current, above[s.rng.IntN(len(above))])
	err := s.call(fmt.Sprintf("move the start to entry %d", start.Index), s.current.withStart(start), func() error { return s.log.SetStart(start) })
	if err != nil || start.Index%2 == 0 {
		return err
	}
	return s.repairOffsets()
}

// sweep removes the files that retention left behind.
func (s *session) sweep() error {
	for more := true; more; {
		err := s.call("sweep", s.current, func() (err error) {
			if s.store != nil {
				more = s.store.Sweep()
				return nil
			}
			more, err = s.log.Sweep()
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// foreignStart returns a log start as another node's checkpoint would set it. The local log either has another term at
// that index or ends before it.
func (s *session) foreignStart() commitlog.Start {
	s.term = max(s.term, s.current.term(s.current.last())) + 1
	low := s.firstCuttable()
	return commitlog.Start{Index: low + s.rng.Uint64N(s.current.last()-low+1+10), Term: s.term, Offset: s.current.maxNext + 5}
}

func (s *session) reset() error {
	at := s.foreignStart()
	e := expectation{what: fmt.Sprintf("reset to entry %d", at.Index), before: s.current, after: emptied(s.current, at), emptied: true}
	err := s.callAs(e, func() error { return s.log.Reset(at) })
	s.knownCommit = max(s.knownCommit, at.Index)
	return err
}

func (s *session) reopen() error {
	if err := s.close(); err != nil {
		return fmt.Errorf("close: %w", err)
	}
	return s.open(exactly("reopen", s.current))
}

// checkUsable checks that a recovered log is usable. It appends entries, cuts the last one, appends others, and checks
// that the log is the same after reopening.
func (s *session) checkUsable() error {
	if err := s.append(); err != nil {
		return err
	}
	from := s.current.last()
	s.term++
	if err := s.call("truncate the last entry", s.current.cut(from), func() error { return s.cut(from) }); err != nil {
		return err
	}
	if err := s.append(); err != nil {
		return err
	}
	return s.reopen()
}
