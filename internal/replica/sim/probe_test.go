package sim

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/probe"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// probe returns the hooks through which a node reports to the oracle until the node dies.
func (h *simHost) probe(n *simNode) *probe.Probe {
	o := h.w.o
	limitTables := func(m *machine.Machine) { m.LimitTables(o.model.maxProducers, o.model.maxNewestIDs) }
	return &probe.Probe{
		Transport: func(opt *raftnet.Options) {
			opt.MaxBytes = h.w.opt.maxAppendBytes
			opt.OnSend = func(req *raft.AppendEntriesRequest) { o.checkSender(n, req) }
		},
		AwaitCPU:      n.awaitCPU,
		CommitTimeout: h.w.commitTimeout,
		Stores: func(s *raftstore.Store) (raft.LogStore, raft.StableStore) {
			n.store.Store(s)
			p := &simStore{Store: s, n: n, o: o}
			if n.alive.Load() {
				o.checkOpened(n.id, s.Log(), p.get)
				o.checkLogStart(n)
			}
			return p, p
		},
		Started: func(e *probe.Engine) {
			n.lastEngine.Store(e)
			o.checkConfiguration(n, e.Raft)
		},
		State: func(s raft.RaftState, term uint64) { o.checkStateChange(n, s, term) },
		Ready: func(next record.Position) { o.checkReady(n, uint64(next)) },
		OnMachine: func(m *machine.Machine, next record.Position) {
			limitTables(m)
			o.checkRestored(n, m, uint64(next))
		},
		BeforeReplay: limitTables,
		Applied: func(l *raft.Log, m *machine.Machine, outcomes []machine.Outcome, pub []commitlog.Applied) {
			o.checkApplied(n, l, m, outcomes, pub)
		},
	}
}

// engine returns the node's current run of Raft, or nil.
func (n *simNode) engine() *probe.Engine {
	if e := n.lastEngine.Load(); e != nil && e.IsCurrent() {
		return e
	}
	return nil
}

// checkConfiguration compares Raft's starting configuration with the newest one in the log. If the log has none, it
// uses the newest committed one below the log's start.
func (o *oracle) checkConfiguration(n *simNode, r *raft.Raft) {
	f := r.GetConfiguration()
	if f.Error() != nil {
		return
	}
	got := f.Configuration()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() {
		return
	}
	s := o.shadow(n.id)
	var at entryID
	want, ok := "", false
	for i := s.last().index; i > s.start.index && !ok; i-- {
		at, _ = s.at(i)
		want, ok = o.configs[at]
	}
	for i := min(s.start.index, uint64(len(o.committedTerms)-1)); i > 0 && !ok; i-- {
		at = entryID{i, o.committedTerms[i]}
		want, ok = o.configs[at]
	}
	if servers := fmt.Sprint(got.Servers); ok && servers != want {
		o.violateLocked("configuration", "%s starts with %s, but entry %d, the newest it has, says %s", n.id, servers, at.index, want)
	}
}

// simStore is the store that Raft uses. It adds the disk's delays and reports changes to the oracle.
type simStore struct {
	*raftstore.Store
	n *simNode
	o *oracle
}

func (s *simStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *simStore) StoreLogs(logs []*raft.Log) error {
	s.n.disk.wait()
	s.n.host.w.crashAroundSwitch(s.n, logs)
	s.o.beforeStore(s.n, logs)
	err := s.Store.StoreLogs(logs)
	if err == nil {
		s.o.afterStore(s.n)
		s.n.disk.wait()
		s.n.awaitCPU()
	}
	return err
}

func (s *simStore) DeleteRange(first, last uint64) error {
	s.n.disk.wait()
	s.o.beforeTruncate(s.n, first)
	err := s.Store.DeleteRange(first, last)
	if err == nil {
		s.o.afterTruncate(s.n, first)
	}
	return err
}

func (s *simStore) get(key string) string {
	if s.Log() == nil {
		return ""
	}
	b, err := s.Store.Get([]byte(key))
	if err != nil {
		return ""
	}
	return string(b)
}

func (s *simStore) Set(key, val []byte) error {
	s.n.disk.wait()
	s.o.beforeSet(s.n, string(key), string(val))
	if err := s.Store.Set(key, val); err != nil {
		return err
	}
	s.o.afterSet(s.n, string(key), string(val))
	return nil
}

func (s *simStore) SetUint64(key []byte, val uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, val))
}
