package replica

import (
	"container/list"
	"context"
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/divergence"
	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/probe"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/requestid"
)

// ActAsVersionWithoutFrontiers makes the transport of a replica that does not run yet neither send nor check frontiers.
func (r *Replica) ActAsVersionWithoutFrontiers() {
	r.probe = &probe.Probe{Transport: func(opt *raftnet.Options) { opt.Votes = nil }}
}

// SetCommitTimeout sets how often an idle leader sends an AppendEntries. It must come before Run.
func (r *Replica) SetCommitTimeout(d time.Duration) { r.probe = &probe.Probe{CommitTimeout: d} }

// SpendLastRecords uses up the bytes of records that a node still accepts once its disk is critical.
func (r *Replica) SpendLastRecords() error {
	data := make([]byte, 2*batcher.MaxRoundBytes)
	return r.reserve.Admit([]*raft.Log{{Index: math.MaxUint64, Type: raft.LogCommand, Data: data}})
}

// RemovePeer takes a node out of the current configuration.
func (r *Replica) RemovePeer(ctx context.Context, id string) error {
	return r.RemovePeerFrom(ctx, id, r.Peers())
}

// BeforeStoring sets a hook that the replica calls each time before Raft stores entries.
func (r *Replica) BeforeStoring(wait func()) {
	r.probe = &probe.Probe{Stores: func(s *raftstore.Store) (raft.LogStore, raft.StableStore) { return waitingLog{s, wait}, s }}
}

// OnAppend makes the replica call f for each AppendEntries that it sends, except heartbeats.
func (r *Replica) OnAppend(f func()) {
	r.onSend(func(req *raft.AppendEntriesRequest) {
		if !raftnet.IsHeartbeat(req) {
			f()
		}
	})
}

// OnHeartbeat makes the replica call f for each heartbeat that it sends.
func (r *Replica) OnHeartbeat(f func()) {
	r.onSend(func(req *raft.AppendEntriesRequest) {
		if raftnet.IsHeartbeat(req) {
			f()
		}
	})
}

func (r *Replica) onSend(f func(*raft.AppendEntriesRequest)) {
	r.probe = &probe.Probe{Transport: func(opt *raftnet.Options) { opt.OnSend = f }}
}

// HeartbeatTimeout returns the heartbeat timeout that Raft uses at the moment.
func (r *Replica) HeartbeatTimeout() time.Duration {
	return r.engine.Load().raft.ReloadableConfig().HeartbeatTimeout
}

type waitingLog struct {
	raft.LogStore
	wait func()
}

func (l waitingLog) StoreLogs(logs []*raft.Log) error {
	l.wait()
	return l.LogStore.StoreLogs(logs)
}

// Ticks returns how many ticks the node has applied.
func (r *Replica) Ticks() uint32 {
	f := r.engine.Load().fsm
	defer f.UnlockMachine()
	return f.LockMachine().RequestIDs().Ticks
}

// Store is the replica's store.
func (r *Replica) Store() *raftstore.Store { return r.store }

// Checkpoint takes a checkpoint now.
func (r *Replica) Checkpoint() error {
	e := r.engine.Load()
	if e == nil {
		return ErrNotRunning
	}
	f := e.raft.Snapshot()
	future.EndWith(f, e.done)
	if err := f.Error(); err != nil {
		return err
	}
	e.fsm.markCheckpointed()
	return nil
}

// Preface returns the bytes that a dialer sends first. It spells out the released format, for ids below 128 bytes.
func Preface(cluster, from, to string) []byte {
	return fmt.Appendf(nil, "logdrft1%c%s%c%s%c%s", len(cluster), cluster, len(from), from, len(to), to)
}

// Flip flips a bit of the state machine in memory. It cannot go through a checkpoint, whose fingerprint would reveal that.
func (r *Replica) Flip(what string) {
	f := r.engine.Load().fsm
	f.mu.Lock()
	defer f.mu.Unlock()
	m := reflect.ValueOf(f.m)
	producer := reflect.ValueOf(privateField(m, "producers", "order").Interface().(*list.List).Front().Value)
	flip := func(v reflect.Value, bit int) { v.SetUint(v.Uint() ^ 1<<bit) }
	switch what {
	case "bytes":
		f.m.Bytes ^= 1 << 30
	case "hash":
		f.m.Hash ^= 1 << 17
	case "other hash":
		f.m.Hash ^= 1 << 18
	case "principal":
		flip(privateField(producer, "principalHash"), 63)
	case "sequence":
		flip(privateField(producer, "nextSeq"), 40)
	case "window":
		flip(privateField(privateField(producer, "window").Index(0), "at"), 0)
	case "key": // all of them, since a fingerprint covers only some
		keys := privateField(m, "recent", "byID").Interface().(map[[16]byte]requestid.Original)
		for key, original := range keys {
			original.Offset ^= 1 << 20
			keys[key] = original
		}
	default:
		panic("cannot flip " + what)
	}
}

// privateField follows a path of unexported fields, and makes the last one writable.
func privateField(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		v = reflect.Indirect(v).FieldByName(name)
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

// Compared returns how many announced states agreed with this node's, how many differed, and how many were for entries
// that the node does not remember.
func (r *Replica) Compared() (agree, differ, unknown int) {
	value := func(c prometheus.Counter) int {
		reg := prometheus.NewRegistry()
		reg.MustRegister(c)
		all, err := reg.Gather()
		if err != nil {
			panic(err)
		}
		return int(all[0].GetMetric()[0].GetCounter().GetValue())
	}
	return value(r.metrics.compared.Agree), value(r.metrics.compared.Differ), value(r.metrics.compared.Unknown)
}

// IsInDoubt reports whether the node's state is in doubt.
func (r *Replica) IsInDoubt() bool {
	e := r.engine.Load()
	return e != nil && e.detector.IsInDoubt()
}

// Doubt puts the node in doubt about its state at an entry that no node remembers.
func (r *Replica) Doubt() {
	r.engine.Load().detector.Differs(divergence.Note{Index: 1, Digest: 1}, "", 0)
}

// RaftApplied returns the index of the last entry that Raft has queued for the state machine.
func (r *Replica) RaftApplied() uint64 { return r.engine.Load().raft.AppliedIndex() }

// HoldApply keeps the state machine from applying entries until the returned function is called.
func (r *Replica) HoldApply() (release func()) {
	f := r.engine.Load().fsm
	f.mu.Lock()
	return f.mu.Unlock
}

// ProposeRound proposes an entry for each value, as the batcher does with a round, and does not wait for the outcomes.
func (r *Replica) ProposeRound(values ...string) {
	for _, value := range values {
		r.engine.Load().raft.Apply(legacyEntry(value), 0)
	}
}

// Restart starts Raft again within the process.
func (r *Replica) Restart() { wait.Wake(r.restarts) }

// TakeOver reports whether r leads. If not, it asks the leader's Raft for a transfer that waits for no batch.
func (r *Replica) TakeOver(leader *Replica) bool {
	e := r.engine.Load()
	if e.raft.State() == raft.Leader {
		return true
	}
	_ = leader.engine.Load().raft.LeadershipTransferToServer(raft.ServerID(r.cfg.ID), e.trans.LocalAddr()).Error()
	return false
}

// RefusedPlans returns how many deletions by age the second check has stopped.
func (r *Replica) RefusedPlans() int {
	var m dto.Metric
	refused := privateField(reflect.ValueOf(r.retention), "metrics", "refused").Interface().(prometheus.Counter)
	_ = refused.Write(&m) // a counter cannot fail
	return int(m.GetCounter().GetValue())
}

// BootstrapInFormat1 begins a cluster as the first release did, without an entry for the format. The node must be unbound.
func (r *Replica) BootstrapInFormat1(uuid string, servers []string) error {
	var config raft.Configuration
	for _, id := range servers {
		config.Servers = append(config.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	if err := raft.BootstrapCluster(raftConfig(r.cfg.ID, r.cfg.Heartbeat, r.logger), r.store, r.store, r.store.Snapshots(), nil, config); err != nil {
		return err
	}
	return r.Bind(uuid)
}

// SwitchTo writes the entry by which an older release has switched to a format.
func (r *Replica) SwitchTo(format int) error {
	return r.Raft().Apply(entry.SwitchFormat(format, r.TopicLimits(), r.stamp()), 0).Error()
}
