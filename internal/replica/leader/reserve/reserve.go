// Package reserve keeps a node from filling its disk (I22 in replica's DESIGN.md).
package reserve

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	// checkInterval is how often a node checks its disk, which other programs may fill too. It also checks
	// each time it has accepted 1/checksPerReserve of the reserve.
	checkInterval    = 250 * time.Millisecond
	checksPerReserve = 16
	// typicalReserve is the usual default reserve; see defaultReserve.
	typicalReserve = 256 << 20
	// minKafkaBytes admits the default batches of Kafka's clients on any disk.
	minKafkaBytes = 2 << 20
)

// Config says which disk to watch.
type Config struct {
	FS         vfs.FS
	Dir        string
	Fixed      uint64 // the reserve; 0: it follows from the sizes of segments, checkpoints, log and disk
	Segment    uint64 // bytes
	Log        *commitlog.Log
	StateBytes func() uint64               // the size of the newest checkpoint
	Packs      func() (stored, full int64) // the size of all packs, and of a full one. New calls it too
	Logger     hclog.Logger
	Registerer prometheus.Registerer // may be nil
}

// Disk watches the free space on this node's disk, so that the node acts before the disk is full. There are three
// levels. To return to a higher level, the available space must exceed the threshold by an eighth of the reserve:
//
//	above the reserve     nothing is refused
//	low: below it         the node tells its leader, which accepts records only while
//	                      it and a majority of voters are above the reserve;
//	                      a follower still accepts all entries, since each segment
//	                      of records is followed by retention that frees as much
//	critical: below half  a follower takes entries without records only, and the
//	                      few records that were in flight (lastRecordBytes)
//
// Cursor commits and queue acknowledgements are accepted as long as the leader and a majority can still append an
// eighth of the reserve. That much must be left either in preallocated space, or after allocating a new segment. This
// last eighth is kept for the entries that free space.
//
// The available space is the filesystem's free space plus the space that the log has preallocated, which no other
// program can take.
type Disk struct {
	cfg         Config
	ballast     ballast
	diskFree    prometheus.Gauge
	diskReserve prometheus.Gauge
	diskLow     prometheus.Gauge

	state              atomic.Pointer[diskState] // only the method check writes it
	bytesWhileCritical atomic.Int64              // bytes of records accepted since the disk became critical
	uncheckedBytes     atomic.Int64              // bytes of records accepted since Note last requested a check
	refusedIndex       atomic.Uint64             // last index + 1 at Admit's latest refusal; 0: none since turning critical
	checkNow           chan struct{}             // capacity 1
	checkFailed        bool                      // the last check failed; used only by check and Run

	hasWarnedOfBallast bool // used only by Run
}

// New returns a Disk that has already checked the free space once.
func New(cfg Config) *Disk {
	d := &Disk{
		cfg: cfg, checkNow: make(chan struct{}, 1),
		ballast: ballast{fs: cfg.FS, dir: cfg.Dir, size: ballastSize(cfg.Segment, cfg.StateBytes()), segment: int64(cfg.Segment)},
		diskFree: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "logd", Subsystem: "replica", Name: "disk_free_bytes", Help: "Free space for the data directory, including preallocated space.",
		}),
		diskReserve: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "logd", Subsystem: "replica", Name: "disk_reserve_bytes", Help: "Free space that this node tries to keep.",
		}),
		diskLow: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "logd", Subsystem: "replica", Name: "disk_low", Help: "1 while free space is below the reserve.",
		}),
	}
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(d.diskFree, d.diskReserve, d.diskLow)
	}
	d.check()
	return d
}

// State returns the free bytes and the reserve at the last check, and whether the node is below its reserve.
func (d *Disk) State() (available, reserve uint64, low bool) {
	s := d.state.Load()
	return s.available, s.reserve, s.low
}

// diskState is the result of one check of the disk. It is immutable.
type diskState struct {
	available, reserve uint64 // bytes
	preallocated       uint64 // the part of available that is in the log's files
	low, critical      bool
}

// defaultReserve returns the default reserve: four segments and at least 256 MiB, but at most a quarter of the
// used space plus the available space, so that a small disk is usable. It is never less than one segment and four
// checkpoints, which every log needs. Freeing space needs a pack on top of that.
func defaultReserve(available, used, segment, state, pack uint64) uint64 {
	return max(min(max(typicalReserve, 4*segment), (available+used)/4), segment+4*max(state, raftstore.SmallBytes)) + min(pack, (available+used)/8)
}

// Run checks the free space and maintains the ballast file, until stop is closed.
func (d *Disk) Run(stop <-chan struct{}) {
	ticks := wait.NewTicker(checkInterval)
	defer ticks.Stop()
	for {
		select {
		case <-ticks.C:
			d.check()
			d.ballast.resize(ballastSize(d.cfg.Segment, d.cfg.StateBytes()))
			d.growBallast()
		case <-d.checkNow:
			d.check()
		case <-stop:
			return
		}
	}
}

// check measures the available space and logs changes. If it cannot measure, it keeps the last state, and a full disk
// shows at the next write.
func (d *Disk) check() {
	prev := d.state.Load()
	if prev == nil {
		prev = &diskState{}
		d.state.Store(prev)
	}
	free, err := d.cfg.FS.Free(d.cfg.Dir)
	if err != nil {
		if !d.checkFailed {
			d.cfg.Logger.Warn("the free space of the disk is unknown", "dir", d.cfg.Dir, "err", err)
		}
		d.checkFailed = true
		return
	}
	d.checkFailed = false
	st := d.cfg.Log.Stats()
	state := &diskState{available: free + uint64(st.Unused), preallocated: uint64(st.Unused), reserve: d.cfg.Fixed}
	if state.reserve == 0 {
		stored, full := d.cfg.Packs()
		state.reserve = defaultReserve(state.available, uint64(max(st.Bytes-st.Unused, 0)+stored), d.cfg.Segment, d.cfg.StateBytes(), uint64(full))
	}
	isBelow := func(wasBelow bool, bound uint64) bool {
		// Without this margin, a disk near a threshold would change its level at each check.
		if wasBelow {
			bound += state.reserve / 8
		}
		return state.available < bound
	}
	state.low = isBelow(prev.low, state.reserve)
	state.critical = isBelow(prev.critical, state.reserve/2)
	if !state.critical {
		d.bytesWhileCritical.Store(0)
		d.refusedIndex.Store(0)
	}
	d.state.Store(state)
	d.diskFree.Set(float64(state.available))
	d.diskReserve.Set(float64(state.reserve))
	d.diskLow.Set(0)
	if state.low {
		d.diskLow.Set(1)
	}
	if state.low == prev.low && state.critical == prev.critical {
		return
	}
	args := []any{"dir", d.cfg.Dir, "free", state.available, "reserve", state.reserve}
	switch {
	case state.critical:
		d.cfg.Logger.Error("disk almost full: this node accepts no more records; free up space on its disk", args...)
	case state.low:
		d.cfg.Logger.Warn("disk below its reserve: the cluster refuses records once a majority of nodes is below the reserve; free up space on this disk", args...)
	default:
		d.cfg.Logger.Info("disk above its reserve again", args...)
	}
}

// Note counts size bytes of accepted records. It requests an early check after each 1/checksPerReserve of the
// reserve, since the reserve could otherwise be gone by the next check. It does not wait.
func (d *Disk) Note(size int64) {
	unchecked := d.uncheckedBytes.Add(size)
	if uint64(unchecked) < d.state.Load().reserve/checksPerReserve {
		return
	}
	d.uncheckedBytes.Store(0)
	wait.Wake(d.checkNow)
}

// IsLow reports whether this node is below its reserve.
func (d *Disk) IsLow() bool { return d.state.Load().low }

// IsTight reports whether this node is so near its reserve that it should keep no record both in its log and in a pack.
func (d *Disk) IsTight() bool {
	s := d.state.Load()
	return s.reserve > 0 && s.available < s.reserve+max(s.reserve, 2*d.cfg.Segment)
}

// Missing returns how many bytes must be freed for this node to be above its reserve again.
func (d *Disk) Missing() uint64 {
	if s := d.state.Load(); s.low {
		return s.reserve + s.reserve/8 - s.available
	}
	return 0
}

// IsExhausted reports whether this node has no space even for cursor commits and queue acknowledgements.
func (d *Disk) IsExhausted() bool {
	s := d.state.Load()
	return s.preallocated < s.reserve/8 && s.available < d.cfg.Segment+s.reserve/8
}

// IsRefusing reports whether Admit has refused records, and the log's last index has not changed since.
func (d *Disk) IsRefusing() bool { return d.refusedIndex.Load() == d.cfg.Log.Last()+1 }

// MaxKafkaBytes returns the size of the largest Kafka batch that this node accepts as the leader. Two of them must fit well
// into the half of its reserve that a critical disk has left.
func (d *Disk) MaxKafkaBytes() int {
	reserve := d.state.Load().reserve
	if reserve == 0 { // the disk cannot be measured
		return record.MaxKafkaBatch
	}
	return int(min(max(reserve/8, minKafkaBytes), record.MaxKafkaBatch))
}

// lastRecordBytes returns how many bytes of records a node still accepts once its disk is critical (see Disk). It is twice
// the size of the entries that can be in flight when the disk fills. Accepting those entries lets the node also receive
// the entries that follow them in the log.
func (d *Disk) lastRecordBytes() int64 {
	const heads = record.MaxParts << 10 // what an entry has besides its records
	return 2 * int64(max(batcher.MaxRoundBytes, d.MaxKafkaBytes()+heads))
}

// Admit refuses entries with records while the disk is critical (see Disk), once it has accepted lastRecordBytes.
// Entries that are already in its log do not count.
func (d *Disk) Admit(entries []*raft.Log) error {
	last := d.cfg.Log.Last()
	var size int64
	for _, e := range entries {
		if e.Index > last && raftnet.HasRecords(e) {
			size += int64(len(e.Data))
		}
	}
	d.Note(size)
	// Entries without records always pass, since they include the deletions that free the disk.
	if size == 0 || !d.state.Load().critical {
		return nil
	}
	// Each connection's goroutine calls Admit, but a leader's entries come one request at a time.
	accepted := d.bytesWhileCritical.Add(size)
	if accepted > d.lastRecordBytes() {
		d.bytesWhileCritical.Add(-size)
		d.refusedIndex.Store(last + 1)
		return raftnet.ErrRefused
	}
	return nil
}
