package sim

import (
	"crypto/sha256"
	"fmt"
	"io"
	"iter"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil/frametest"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// The rules for packs, from packer's DESIGN.md. Their checks read the disks, and ask no node what it has.
const (
	ruleDurablePacks = "packs are durable"        // S1
	ruleNoGap        = "no record between stores" // S3; see also ruleReadable
	ruleOnlyObsolete = "only obsolete files go"   // S4
	rulePurged       = "erased means unlinked"    // S8
)

const simPackDir = "data/packs/"

// slackSegments is how many segments of packed entries a node may keep for followers that are behind.
const slackSegments = 4

// packHistory is what the oracle knows about packs.
type packHistory struct {
	manifest.Manifest                 // of the newest state
	lowest            record.Position // of the newest state

	harmed   map[string][]string // by node, the files that a fault has corrupt or taken
	storedIn map[string]uint64   // by tag, the highest entry that any node has stored with it
	moving   chan *simNode       // nodes on which records are changing their place
	point    []string            // the objects of the restore point
}

func newPackHistory() packHistory {
	return packHistory{harmed: map[string][]string{}, storedIn: map[string]uint64{}, moving: make(chan *simNode, 1)}
}

func (p *packHistory) logFloor() record.Position { return max(p.lowest, p.Packed) }

func (p *packHistory) noteMove(n *simNode) {
	select {
	case p.moving <- n:
	default:
	}
}

// tag marks the text of a record, so that tags finds it in any file.
func tag(format string, args ...any) string {
	text := fmt.Sprintf(format, args...)
	if !isTagText(text) {
		panic("no search would find the tag " + text)
	}
	return "<[" + text + "]>"
}

// isTagText tells a tag from the bytes of a hash, which may happen to contain both marks.
func isTagText(text string) bool {
	return len(text) >= 5 && strings.TrimLeft(text, "abcdefghijklmnopqrstuvwxyz0123456789 ./") == ""
}

func tags(data string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for piece := range strings.SplitSeq(data, "<[") {
			if text, _, ok := strings.Cut(piece, "]>"); ok && isTagText(text) && !yield(text) {
				return
			}
		}
	}
}

func TestAHashIsNoTag(t *testing.T) {
	data := "<[\x88\xcb^E\x81\x80g\xa9A]>" + tag("1.0/%d", 7) + "<[]>"
	require.Equal(t, []string{"1.0/7"}, slices.Collect(tags(data)))
}

// diskOf returns the disk of a node, whether it runs or not.
func (w *world) diskOf(id string) *memfs.FS {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := w.hosts[id].node; n != nil {
		return n.disk.mem
	}
	return w.hosts[id].mem
}

// isIntact reports whether a disk has a pack or index with the hash in its name.
func isIntact(disk *memfs.FS, name string) bool {
	data, err := vfs.ReadFile(disk, simPackDir+name)
	return err == nil && strings.Contains(name, fmt.Sprintf("-%x.", sha256.Sum256(data)))
}

func isKeyFile(name string) bool { return strings.HasSuffix(name, ".keys") }

func namesOf(runs manifest.Runs) (names []string) {
	for f := range runs.Files {
		names = append(names, pack.Name(f))
	}
	return names
}

func votersIn(c raft.Configuration) (ids []string) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// checkDurable checks that a majority of the nodes would have each file after a power loss, but for injected corruption; mu is held.
func (o *oracle) checkDurable(w *world, names, ids []string) {
	holders := map[string][]string{}
	for _, id := range ids {
		disk := w.diskOf(id).Crash(o.applied)
		for _, name := range names {
			if isIntact(disk, name) || slices.Contains(o.packs.harmed[id], name) {
				holders[name] = append(holders[name], id)
			}
		}
	}
	for _, name := range names {
		if 2*len(holders[name]) <= len(ids) && !w.mayEvict(name) {
			o.violateLocked(ruleDurablePacks, "entry %d is committed, and only %v of %v have %s", o.applied, holders[name], ids, name)
		}
	}
}

// checkVoters checks the configuration that replaces o.config; mu is held.
func (o *oracle) checkVoters(w *world, c raft.Configuration) {
	names, voters, before := namesOf(o.packs.Runs), votersIn(c), votersIn(o.config)
	if names == nil || slices.Equal(voters, before) {
		return
	}
	o.counts.VoterChanges++
	names = slices.DeleteFunc(names, func(name string) bool { // a change does not wait for a key file that no member has
		return isKeyFile(name) && !slices.ContainsFunc(before, func(id string) bool { return isIntact(w.diskOf(id), name) })
	})
	o.checkDurable(w, names, voters)
	for _, id := range voters {
		if !slices.Contains(before, id) {
			o.checkDurable(w, names, []string{id})
		}
	}
}

// checkSwap checks a committed swap before the oracle takes the manifest that results from it; mu is held.
func (o *oracle) checkSwap(n *simNode, s *manifest.Swap, m *machine.Machine) {
	if m.Manifest().Last == o.packs.Last {
		return
	}
	o.logEventLocked(n.id, "accepts the swap, with the files up to ..-..", s.Last.Term, s.Last.Counter)
	for i := range s.Compacted {
		o.followCompaction(&s.Compacted[i])
	}
	before := namesOf(o.packs.Runs)
	added := slices.DeleteFunc(namesOf(s.Output), func(name string) bool { return slices.Contains(before, name) })
	switch {
	case len(added) == 0:
		return
	case s.IsFlush() && max(s.From, o.packs.lowest) < o.model.switchedAt:
		o.counts.Migrations++
	case s.IsFlush():
		o.counts.Flushes++
	case s.Compacted != nil:
		o.counts.Compactions++
	case len(s.Inputs) > 1:
		o.counts.Merges++
	default:
		o.counts.Rewrites++
	}
	o.checkDurable(n.host.w, added, votersIn(o.config))
}

// checkRemoval checks a file that a node is about to remove.
func (o *oracle) checkRemoval(n *simNode, file string) {
	name, isPack := strings.CutPrefix(file, simPackDir)
	if !isPack || strings.HasSuffix(name, vfs.TempSuffix) {
		return
	}
	var number manifest.Number
	_, err := fmt.Sscanf(name, "%d-%d-", &number.Term, &number.Counter)
	o.mu.Lock()
	defer o.mu.Unlock()
	isNeeded := err != nil || number.Compare(o.packs.Last) > 0
	for f := range o.packs.Runs.Files {
		isNeeded = isNeeded || f.Number == number
	}
	if !n.alive.Load() {
		return
	}
	o.packs.noteMove(n)
	if isNeeded && n.host.w.mayEvict(name) {
		o.counts.Evictions++
	} else if isNeeded {
		o.violateLocked(ruleOnlyObsolete, "%s removes %s, and the last committed number is %v", n.id, name, o.packs.Last)
	}
}

// checkLogStart checks where a node's log starts.
func (o *oracle) checkLogStart(n *simNode) {
	start := record.Position(n.r.Log().Start().Offset)
	o.mu.Lock()
	defer o.mu.Unlock()
	if n.alive.Load() && start > o.packs.logFloor() {
		o.violateLocked(ruleNoGap, "%s starts its log at position %d, and only those below %d are deleted or packed", n.id, start, o.packs.logFloor())
	}
}

// checkPurged searches all files of a node that reports the purge up to an entry. A record may remain if it was sent again later.
func (o *oracle) checkPurged(n *simNode, purge uint64, decoder *zstd.Decoder) {
	disk := n.disk.mem.Kill()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() {
		return
	}
	o.counts.Purges++
	o.logEventLocked(n.id, "reports the purge up to entry", purge)
	mayRemain := func(p simLocation) bool {
		r := p.record() // a pass skips what a later trim has deleted; the next purge removes that
		return !r.deletedBy.isBy(purge) && !r.erasedBy.isBy(purge) && !r.abortedBy.isBy(purge) && (!r.compactedBy.isBy(purge) || r.hiddenBy != 0)
	}
	for _, file := range filesBelow(disk, "data") {
		if file == "data/ballast" {
			continue // nothing writes it, but after a power loss it may show the disk's free blocks
		}
		if name := path.Base(file); slices.Contains(o.packs.harmed[n.id], name) && !isIntact(disk, name) {
			continue // a flipped bit may turn one tag into another
		}
		data, _ := vfs.ReadFile(disk, file) // nothing changes this copy of the disk
		if strings.HasPrefix(file, simPackDir) {
			data, _ = decoder.DecodeAll(data, nil) // as far as the file is written
		} else {
			data = frametest.Expand(data)
		}
		for text := range tags(string(data)) {
			if index := o.packs.storedIn[text]; index > 0 && index <= purge && !slices.ContainsFunc(o.model.tagged[text], mayRemain) {
				o.violateLocked(rulePurged, "%s reports the purge up to entry %d, and %s has %q of entry %d", n.id, purge, file, text, index)
			}
		}
	}
}

func filesBelow(disk *memfs.FS, dir string) (files []string) {
	names, _ := disk.List(dir) // a missing directory has no files
	for _, name := range names {
		if info, err := disk.Stat(path.Join(dir, name)); err == nil && info.IsDir {
			files = append(files, filesBelow(disk, path.Join(dir, name))...)
		} else {
			files = append(files, path.Join(dir, name))
		}
	}
	return files
}

// scrub makes a node check its packs, as its scrubber does in time.
func (n *simNode) scrub() {
	for f := range n.r.Topics().View().Runs.Files {
		_ = n.r.Topics().Packs.CopyTo(io.Discard, f) // the node notes the corruption
	}
}

// storageProblem returns "" if a node of an idle cluster has exactly the files of the manifest, and a short log.
func (w *world) storageProblem(n *simNode) string {
	w.o.mu.Lock()
	m, floor, next := w.o.packs.Manifest, w.o.packs.logFloor(), w.o.model.next
	hasSizes := slices.ContainsFunc(w.o.model.topics, func(t *simTopic) bool { return t.deleted == nil && t.config.RetainSize > 0 && !t.config.KeepUnfinished })
	w.o.mu.Unlock()
	want := slices.DeleteFunc(namesOf(m.Runs), func(name string) bool { return w.mayEvict(name) && !isIntact(n.disk.mem, name) })
	switch p, start := n.r.Packer(), n.r.Log().Start(); {
	case floor < next:
		// A leader waits for up to two hours if it expects a limit on size to delete the records.
		if (hasSizes || w.opt.retainSize() > 0) && w.leader() != nil {
			w.leader().r.Packer().FlushSoon()
		}
		return fmt.Sprintf("positions %d to %d are not packed", floor, next)
	case p == nil || p.Status().Purged < m.Requested:
		return fmt.Sprintf("%s has not finished the purge of %+v", n.id, m.Head)
	case slices.ContainsFunc(want, func(name string) bool { return !isIntact(n.disk.mem, name) }):
		n.scrub()
		return n.id + " lacks packs"
	case len(filesBelow(n.disk.mem, simPackDir)) != len(want):
		return fmt.Sprintf("%s has leftovers: %v; want %v", n.id, filesBelow(n.disk.mem, simPackDir), want)
	case w.opt.bucket && (p.Report().Bucket.PointAge > 0 || m.Bucket.Purged < m.Requested):
		return fmt.Sprintf("the bucket is behind: %+v, %+v", m.Head, p.Report().Bucket)
	case start.Offset < uint64(next) && len(n.r.Log().SegmentStarts()) > slackSegments:
		return fmt.Sprintf("%s keeps the segments %v from %+v on, though all %d records are packed", n.id, n.r.Log().SegmentStarts(), start, next)
	}
	return ""
}
