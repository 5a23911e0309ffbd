package commitlog

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Log is a commit log. Its methods may be called concurrently.
//
// Log itself manages the entries. The offset index, the scrubber and the repairer are separate types, and some
// exported methods only delegate to them.
//
// The lock order is Log.writing, offsetIndex.publishing, Log.mu, offsetIndex.mu. The first two are held across I/O.
// The others never are, so that no reader waits for a disk write. offsetIndex.mu comes last because retention and
// Reset change the visible entries and the visible offsets in one step.
type Log struct {
	endSegmentAt atomic.Uint64 // see EndSegment

	disk    *disk
	options Options
	logger  hclog.Logger
	metrics *metrics
	lock    io.Closer // the lock on the directory

	offsets  *offsetIndex
	scrubber scrubber
	repairs  repairer
	decoded  decodedCache

	writing     sync.Mutex     // held by all calls that change entries; guards this group
	starts      startFiles     //
	durable     durableEndFile //
	spares      spares         // preallocated segments
	active      *segment       // gets the next frame; nil: the next write begins a new segment
	zeros       zerosAhead     // in the active segment
	buf         []byte         // encode buffer of Append, reused
	byteOffsets []int64        // byte offsets of the frames of one Append, reused
	points      []point        // index and byte offset of the frames that are not written yet
	released    bool           // the files are closed

	sweeping sync.Mutex // held by Sweep, across I/O; Close takes it while holding l.writing, which Sweep never takes

	mu         sync.RWMutex   // guards this group; a call that changes these fields holds l.writing, too
	closed     bool           // Close may set it without holding l.writing
	start      startRecord    // the log begins after it
	last       tail           // the newest durable entry; start if there is none
	segments   []*segment     // ascending; replaced, never changed in place
	expired    []*segment     // below the start, until Sweep removes them; Sweep does not hold l.writing
	cache      cache          // the newest entries
	generation uint64         // incremented when entries are removed or repaired
	corruption corruptionList // the scrubber changes it without holding l.writing

	committed atomic.Uint64 // highest commit index known; never falls
}

// tail is the newest entry of a log or a segment.
type tail struct{ index, term uint64 }

// Open opens the log in o.Dir and recovers it. It creates the directory if there is none.
// Recovery cuts a torn write off the end, and rewrites the frames that were not known to be
// synced. If there is other corruption, Open changes nothing and returns a *CorruptError,
// unless Options.AllowDamage says otherwise.
func Open(o Options) (_ *Log, err error) {
	if o.SegmentBytes == 0 {
		o.SegmentBytes = DefaultSegmentBytes
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = DefaultCacheBytes
	}
	if o.OffsetBatches == 0 {
		o.OffsetBatches = DefaultOffsetBatches
	}
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	m, err := newMetrics(o.Registerer)
	if err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	l := newLog(o, m)
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		return nil, fmt.Errorf("make directory %s: %w", o.Dir, err)
	}
	// Recovery cuts and removes files, which would destroy the writes of another process.
	l.lock, err = o.FS.Lock(l.disk.path(lockFile))
	if err != nil {
		return nil, fmt.Errorf("lock log: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(unwrapFailure(err), l.release())
		}
	}()
	if err := l.recover(); err != nil {
		return nil, fmt.Errorf("open log %s: %w", o.Dir, err)
	}
	if err := l.offsets.recover(l.start); err != nil {
		return nil, fmt.Errorf("open offset index %s: %w", o.Dir, err)
	}
	for _, d := range l.corruption.runs {
		l.scrubber.reportCorruption(d)
	}
	return l, nil
}

// newLog returns a log that has opened no file yet.
func newLog(o Options, m *metrics) *Log {
	d := &disk{fs: o.FS, dir: o.Dir, logger: o.Logger, metrics: m, onFatal: o.OnFatal}
	l := &Log{
		disk: d, options: o, logger: o.Logger, metrics: m,
		starts: startFiles{d}, durable: durableEndFile{disk: d}, spares: spares{disk: d},
		cache: cache{limit: o.CacheBytes}, corruption: corruptionList{metrics: m},
	}
	l.scrubber.log, l.repairs.log = l, l
	l.offsets = &offsetIndex{
		disk: d, logger: o.Logger, metrics: m, byteOffsetOf: l.byteOffsetOf, misplacementReason: l.misplacementReason,
		perFile: o.OffsetBatches, onCorruption: o.OnOffsetDamage,
	}
	d.wake = l.offsets.diskFailed
	return l
}

// check returns the *FatalError if the log has failed, ErrClosed if it is closed, and otherwise nil.
func (l *Log) check() error { return l.disk.check(&l.mu, &l.closed) }

// Fail declares the log failed, as a caller does when a write hangs. Every later call
// returns the same *FatalError, and a write in flight does not succeed any more. Fail
// waits for nothing.
func (l *Log) Fail(cause error) {
	_ = l.disk.report(l.disk.fail("declared failed", "", cause)) // later calls return it
}

// SetCommitted tells the log that the entries up to index are committed. Frames written later record this commit
// index, and no truncation removes these entries. An index below the known commit index is ignored.
func (l *Log) SetCommitted(index uint64) {
	// A plain store could lower the index after a concurrent call, and let a cut drop a committed entry (L6).
	for {
		c := l.committed.Load()
		if index <= c || l.committed.CompareAndSwap(c, index) {
			return
		}
	}
}

// First returns the index of the first entry: Start().Index+1.
func (l *Log) First() uint64 { return l.Start().Index + 1 }

// Last returns the index of the newest durable entry, and First()-1 if there is none.
func (l *Log) Last() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.last.index
}

// Start returns where the log begins.
func (l *Log) Start() Start {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.start.Start
}

// Stats returns figures for operators.
func (l *Log) Stats() Stats {
	l.mu.RLock()
	offsets := l.offsets.stats()
	s := Stats{
		First:         l.start.Index + 1,
		Last:          l.last.index,
		Committed:     l.committed.Load(),
		Lowest:        offsets.lowest,
		Next:          offsets.next,
		Segments:      len(l.segments),
		Going:         len(l.expired),
		GoingBytes:    offsets.expiredBytes,
		CacheBytes:    l.cache.bytes,
		CacheEntries:  l.cache.n,
		Spare:         l.spares.ready.Load(),
		LastSync:      time.Duration(l.disk.lastSync.Load()),
		SlowSyncs:     l.disk.slowSyncs.Load(),
		OffsetBatches: offsets.batches,
		Damaged:       l.corruption.entries(),
		Quarantined:   l.corruption.quarantined,
		Scrub:         l.scrubber.progress,
	}
	for _, seg := range l.expired {
		s.GoingBytes += seg.length()
	}
	segments := l.segments
	l.mu.RUnlock()
	for _, seg := range segments {
		s.Bytes += seg.length()
	}
	s.Unused = l.spares.bytes.Load()
	if n := len(segments); n > 0 {
		s.Unused += segments[n-1].unused()
	}
	return s
}

// Close closes the files. No data is lost if Close is never called. After Fail, Close does not wait for a
// write that hangs: the call that made the write closes the files when the write returns.
func (l *Log) Close() error {
	l.mu.Lock()
	wasClosed := l.closed
	l.closed = true
	l.offsets.close()
	l.mu.Unlock()
	if wasClosed {
		return nil
	}
	if !l.disk.lockUnlessHung(&l.writing) {
		return nil
	}
	defer l.writing.Unlock()
	return l.release()
}

// changeStart calls change(s) with l.writing held and the offset index paused, unless the log is closed or has failed.
func (l *Log) changeStart(change func(Start) error, s Start) error {
	l.writing.Lock()
	defer l.unlockWriting()
	l.offsets.pause()
	defer l.offsets.resume()
	if err := l.check(); err != nil {
		return err
	}
	return change(s)
}

// unlockWriting unlocks l.writing at the end of a call. If Close has returned without waiting for that call,
// unlockWriting first closes the files.
func (l *Log) unlockWriting() {
	l.mu.RLock()
	abandoned := l.closed && l.disk.failure() != nil
	l.mu.RUnlock()
	if abandoned {
		if err := l.release(); err != nil {
			l.logger.Warn("close after a failure", "err", err)
		}
	}
	l.writing.Unlock()
}

// release closes all files, once. The caller holds l.writing, or is the only goroutine that has l. After a failure,
// release does not wait for calls that may hang, and leaves the files of such calls open.
func (l *Log) release() error {
	if l.released {
		return nil
	}
	l.released = true
	err := l.offsets.release()
	locked := l.disk.lockUnlessHung(&l.sweeping)
	l.mu.Lock()
	segments := slices.Concat(l.segments, l.expired)
	l.segments, l.expired = nil, nil
	l.mu.Unlock()
	if locked {
		l.sweeping.Unlock()
	}
	for _, s := range segments {
		err = errors.Join(err, s.handle.release())
	}
	return errors.Join(err, l.spares.close(), l.durable.close(), l.lock.Close())
}
