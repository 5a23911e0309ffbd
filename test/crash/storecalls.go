package main

import (
	"encoding/binary"
	"fmt"
	"maps"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

func (s *session) vote() error {
	after := s.current.clone()
	after.keys = map[string]string{}
	maps.Copy(after.keys, s.current.keys)
	key := []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"}[s.rng.IntN(3)]
	s.term++
	val := binary.BigEndian.AppendUint64(nil, s.term)
	after.keys[key] = string(val)
	return s.call("set "+key, after, func() error { return s.store.Set([]byte(key), val) })
}

// pieceBytes is so small that many checkpoints take several writes.
const pieceBytes = 300

var configuration = raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: "n1", Address: "a:1"}}}

// checkpoint makes a checkpoint of the published entries, as the state machine does.
func (s *session) checkpoint() error {
	n := len(s.current.batches)
	if n == 0 || s.current.batches[n-1].Index <= max(s.current.start.Index, s.current.newest().index) {
		return s.publish()
	}
	if err := s.syncOffsets(); err != nil {
		return err
	}
	at := startAt(s.current, s.current.batches[n-1])
	c := checkpoint{index: at.Index, term: at.Term, next: at.Offset, state: fmt.Sprintf("state at %d: %0*d", at.Index, s.rng.IntN(600), 0)}
	after := s.current.clone()
	after.checkpoints = append(after.checkpoints, c)
	return s.call(fmt.Sprintf("checkpoint at entry %d", c.index), after, func() error {
		sink, err := s.store.Snapshots().Create(raft.SnapshotVersionMax, c.index, c.term, configuration, 1, nil)
		if err != nil {
			return err
		}
		sink.(*raftstore.Sink).Cover(record.Position(c.next), c.next*100)
		if _, err := sink.Write([]byte(c.state)); err != nil {
			return err
		}
		return sink.Close()
	})
}

// retain moves the start to a checkpoint.
func (s *session) retain() error {
	metas, err := s.store.Snapshots().List()
	if err != nil {
		return err
	}
	var above []checkpoint
	for _, meta := range metas {
		if c, ok := findCheckpoint(meta, s.current); ok && c.index > s.current.start.Index {
			above = append(above, c)
		}
	}
	if len(above) == 0 {
		return s.checkpoint()
	}
	c := above[s.rng.IntN(len(above))]
	start := commitlog.Start{Index: c.index, Term: c.term, Offset: c.next}
	return s.call(fmt.Sprintf("retain from entry %d on", c.index), s.current.withStart(start), func() error {
		_, err := s.store.Retain(record.Position(c.next))
		return err
	})
}

func (s *session) install() error {
	at := s.foreignStart()
	after := emptied(s.current, at)
	after.checkpoints = []checkpoint{{index: at.Index, term: at.Term, next: at.Offset, state: fmt.Sprintf("installed at %d: %0*d", at.Index, int(at.Index%3)*pieceBytes, 0)}}
	e := expectation{what: fmt.Sprintf("install a checkpoint at entry %d", at.Index), before: s.current, after: after, emptied: true}
	return s.callAs(e, func() error {
		in := s.store.NewSink(raftstore.Checkpoint{
			Index: at.Index, Term: at.Term, Next: record.Position(at.Offset), Bytes: at.Offset * 100,
			Config: configuration, ConfigIndex: 1,
		}, nil)
		defer in.Discard()
		if _, err := in.Write([]byte(after.checkpoints[0].state)); err != nil {
			return err
		}
		return s.store.Install(in)
	})
}
