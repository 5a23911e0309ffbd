package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// State says what the mirror does with a topic.
type State string

// The states of a topic. The last five stop it until an operator acts.
const (
	New       State = "new"      // the target has no copy yet
	Copying   State = "copying"  // also while the source does not respond
	Waiting   State = "waiting"  // another partition of the topic is stopped
	Deleted   State = "deleted"  // in the source; the copy stays
	Promoted  State = "promoted" // after a failover to the target
	Gap       State = "gap"
	Outdated  State = "outdated" // it has missed tombstones or erasures
	Recreated State = "recreated"
	Foreign   State = "foreign"
	Refused   State = "refused" // by a limit or a seal of the target
)

// pair holds the source's and the target's topic of one name. Either may be nil.
type pair struct {
	name           string
	source, target *nodev1.MirrorTopic
	state          State
	problem        string // why the topic is stopped
	next           uint64 // the first offset of the source that the target lacks
	mustSkip       bool   // a first copy has yet to follow the source's floor
	wasNew         bool   // its state was New before the survey has bound it
	isLost         bool   // the source has lost the topic, or records that the copy got from it
	matchedStop    uint64 // offset of an overtaken stopCursor if both clusters have the same record before it; else 0

	deletedQueues record.QueueNames // those that the next binding must bring
	ageRaises     *entry.AgeRaises  // likewise
}

// comparison describes both clusters at about one moment. The target is described first, so that the
// source has all that the target has copied.
type comparison struct {
	source, target *nodev1.Description                  // source is nil if it does not respond
	link           *nodev1.MirrorLink                   // the target's link to the source
	pairs          []*pair                              // by name
	sourceIDs      map[uint64]bool                      // the ids of the topics that the source described
	extraPause     time.Duration                        // what the size of the state adds to the time between surveys
	queues         map[record.Consumer]entry.CopiedJobs // those of the target
	erasureRefusal string                               // why the target has not followed an erasure
	hasChanges     bool                                 // source has the pages of jobs that target lacks
}

// compare pairs the topics of two descriptions by name, and sets the state of each pair. matchedStops maps a topic's
// name to its pair.matchedStop.
func compare(source, target *nodev1.Description, link *nodev1.MirrorLink, matchedStops map[string]uint64) *comparison {
	c := &comparison{source: source, target: target, link: link}
	byName := map[string]*pair{}
	c.queues = map[record.Consumer]entry.CopiedJobs{}
	for _, t := range target.GetTopics() {
		for _, q := range t.GetQueues() {
			if k, err := entry.DecodeCopiedConsumer(q.GetHead()); err == nil { // decodeConsumers reports the error
				c.queues[k.Consumer] = k.CopiedJobs
			}
			c.extraPause += time.Duration(proto.Size(q)) * periodPerConsumerByte
		}
		byName[t.GetName()] = &pair{name: t.GetName(), target: t, matchedStop: matchedStops[t.GetName()]}
	}
	c.sourceIDs = make(map[uint64]bool, len(source.GetTopics()))
	for _, t := range source.GetTopics() {
		c.sourceIDs[t.GetId()] = true
		p := cmp.Or(byName[t.GetName()], &pair{name: t.GetName()})
		p.source = t
		byName[p.name] = p
		for _, encoded := range t.GetConsumers() {
			c.extraPause += time.Duration(len(encoded)) * periodPerConsumerByte
		}
		for _, encoded := range t.GetChanges() {
			c.extraPause += time.Duration(len(encoded)) * periodPerPageByte
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		p := byName[name]
		switch origin := p.target.GetOrigin(); {
		case stateOf(link) == entry.Promote:
			c.classifyPromoted(p)
		case origin == nil || origin.GetPromoted():
			c.classifyNew(p)
		case origin.GetClusterId() != link.GetPeer():
			p.stop(Foreign, "the target copies it from cluster %s", origin.GetClusterId())
		default:
			c.classifyCopy(p)
		}
		takesRecords := (p.state == New || p.isFlowing()) && stateOf(link) != entry.Promote
		if seal := otherLink(target, link.GetPeer(), entry.Seal, name); seal != nil && takesRecords {
			p.stop(Refused, "the target is sealed for cluster %[1]s: if that one is gone, run logd mirror unseal -cluster %[1]s with the target as its source", seal.GetPeer())
		}
		p.wasNew = p.state == New
		c.stopForErasures(p)
		p.deletedQueues = p.newDeletedQueues()
		p.ageRaises = p.newAgeRaises()
		c.stopWithFirstPartition(p)
		if p.state != "" {
			c.pairs = append(c.pairs, p)
			c.extraPause += periodPerTopic
		}
	}
	return c
}

// flowing returns the pairs that the mirror reads, by their ids in the source.
func (c *comparison) flowing() map[uint64]*pair {
	flowing := make(map[uint64]*pair, len(c.pairs))
	for _, p := range c.pairs {
		if p.isFlowing() {
			flowing[p.source.GetId()] = p
		}
	}
	return flowing
}

// find returns the pair of that name, or nil.
func (c *comparison) find(name string) *pair {
	if i, ok := slices.BinarySearchFunc(c.pairs, name, func(p *pair, name string) int { return cmp.Compare(p.name, name) }); ok {
		return c.pairs[i]
	}
	return nil
}

// isFlowing reports whether the mirror reads that topic of the source.
func (c *comparison) isFlowing(t *nodev1.MirrorTopic) bool {
	p := c.find(t.GetName())
	return p != nil && p.isFlowing() && p.source.GetId() == t.GetId()
}

func (p *pair) stop(state State, format string, args ...any) {
	p.state = state
	p.problem = fmt.Sprintf("topic %q: ", p.name) + fmt.Sprintf(format, args...)
	advisesDeletion := state == Foreign || state == Recreated || state == Outdated
	if advisesDeletion && apiconf.FromNode(p.target).AppendOnly {
		p.problem += "; a deletion first needs logd topic set -append-only=false in the target"
	}
}

// stopForeign stops a topic whose record at offset in the target is not the source's.
func (p *pair) stopForeign(offset uint64) {
	advice := "save its records, which may exist nowhere else, and delete the topic in the target"
	if p.name == record.DefaultTopic {
		advice = "it cannot be deleted, so use an empty cluster as the target, or leave the topic out if no mirror between the two has had it"
	}
	p.stop(Foreign, "the record at offset %d in the target is not from the source: %s", offset, advice)
}

// classifyPromoted sets how much of a topic the target had when it took over.
func (c *comparison) classifyPromoted(p *pair) {
	switch o := p.target.GetOrigin(); {
	case o.GetClusterId() == c.link.GetPeer() && (p.source == nil || p.source.GetId() == o.GetTopicId()):
		p.state = Promoted
		p.next = o.GetCopied()
		if p.source == nil && c.source != nil {
			p.state = Deleted
		}
		if p.source == nil || p.next == 0 {
			return
		}
		if p.next > p.source.GetNext() || p.hasDifferentAppendTime() || p.isStoppedAt(p.target, p.next) {
			p.stop(Promoted, "the source had lost records of the copy, so the two may differ below offset %d", p.next)
		}
	case p.source != nil:
		p.state = New
	}
}

// isMirroredBack reports whether p is mirrored back: the source's topic is a promoted copy of the target's topic, and
// the target's topic is not currently a copy itself.
func (c *comparison) isMirroredBack(p *pair) bool {
	back := p.source.GetOrigin()
	own := p.target.GetOrigin()
	isCopy := own != nil && !own.GetPromoted()
	isFromTarget := back.GetPromoted() && back.GetClusterId() == c.target.GetClusterId() && back.GetTopicId() == p.target.GetId()
	return stateOf(c.link) != entry.Promote && !isCopy && isFromTarget
}

// classifyNew sets the state of a topic that is not a copy, and the offset at which its copy would begin.
func (c *comparison) classifyNew(p *pair) {
	src, dst := p.source, p.target
	// When mirroring back, the source knows how much of this same topic it once copied.
	back := src.GetOrigin()
	isMirroredBack := c.isMirroredBack(p)
	switch {
	case c.source == nil:
	case isMirroredBack && dst.GetNext() == back.GetCopied() && p.isStoppedBy(src):
		p.stopForeign(storedStop(src) - 1)
	case isMirroredBack && dst.GetNext() == back.GetCopied() && p.hasDifferentAppendTime():
		p.stopForeign(dst.GetNext() - 1)
	case isMirroredBack && dst.GetNext() == back.GetCopied():
		p.state = New
		p.next = dst.GetNext()
	case isMirroredBack && dst.GetNext() > back.GetCopied():
		// The target has records that were not copied before the failover. The source gives their offsets to other
		// records.
		p.stopForeign(back.GetCopied())
	case dst.GetWritten() && src == nil:
		p.stopForeign(min(dst.GetLowest(), dst.GetNext()-1))
		p.problem += " (the source has no topic of this name)"
	case dst.GetWritten():
		// Appending to the target's own records would mix two histories in one topic.
		p.stopForeign(min(dst.GetLowest(), dst.GetNext()-1))
	case src == nil:
	case apiconf.FromNode(dst).Partitions > apiconf.FromNode(src).Partitions:
		p.stop(Foreign, "it has %d partitions in the target, and %d in the source: delete the topic in the target", apiconf.FromNode(dst).Partitions, max(apiconf.FromNode(src).Partitions, 1))
	case dst.GetNext() > src.GetNext():
		p.stop(Foreign, "the target has started it at offset %d, and the source ends at %d", dst.GetNext(), src.GetNext())
	case src.GetId() >= c.link.GetNextTopicId(), dst.GetNext() > 0:
		// The topic is newer than the link, or the target has started it at an offset. Beginning at the source's floor
		// would skip first records without a warning.
		p.state = New
		p.next = dst.GetNext()
	default:
		p.state = New
		p.next = oldestOf(src)
	}
}

// classifyCopy sets the state of a topic that the target copies from the source.
func (c *comparison) classifyCopy(p *pair) {
	src := p.source
	origin := p.target.GetOrigin()
	p.state = Copying
	p.next = p.target.GetNext()
	switch {
	case c.isTopicLost(p):
		p.stopLost(p.target.GetLowest())
	case src == nil && p.isStoppedBy(p.target):
		p.stopLost(storedStop(p.target) - 1)
	case c.source == nil:
	case src == nil:
		p.state = Deleted
	case src.GetId() != origin.GetTopicId():
		p.next = 0
		p.stop(Recreated, "the source has deleted it (id %d) and recreated it (id %d): save the old copy in the target, which may be the last, "+
			"and delete it; the mirror then copies the new topic",
			origin.GetTopicId(), src.GetId())
	case p.next > src.GetNext():
		// The source will give these offsets to other records, and the copy would then continue as if they matched.
		p.stopLost(src.GetNext())
	case p.isStoppedBy(p.target):
		p.stopLost(storedStop(p.target) - 1)
	case p.hasDifferentAppendTime():
		p.stopLost(p.next - 1)
	default:
		p.checkGap()
	}
}

// isTopicLost reports whether the source has gone back to a time before it created the origin of a copy. The topic ids
// reveal that: normally they only rise, and each belongs to one name.
func (c *comparison) isTopicLost(p *pair) bool {
	id := p.target.GetOrigin().GetTopicId()
	if c.source == nil || p.source.GetId() == id {
		return false
	}
	hasOlderTopic := p.source != nil && p.source.GetId() < id
	return id >= c.source.GetNextTopicId() || c.sourceIDs[id] || hasOlderTopic
}

// isStoppedBy reports whether t has a valid stop (see stopCursor) at or below the target's next offset.
func (p *pair) isStoppedBy(t *nodev1.MirrorTopic) bool { return p.isStoppedAt(t, p.target.GetNext()) }

// isStoppedAt reports whether t has a valid stop (see stopCursor) at or below the given next offset of the copy. The
// stop is void if the source proves that it has both the copy's last record and the record before the stop. It is also
// void if the target's topic never had a record.
func (p *pair) isStoppedAt(t *nodev1.MirrorTopic, next uint64) bool {
	stop := storedStop(t)
	isProved := p.hasSameAppendTime() && (stop == next || stop == p.matchedStop)
	isReached := stop > 0 && stop <= next
	return p.target.GetWritten() && isReached && !isProved
}

// hasSameAppendTime reports whether both clusters have given the same append time for the record that they were asked
// about.
func (p *pair) hasSameAppendTime() bool {
	appended := p.source.GetAppendedUnixNano()
	return appended != 0 && appended == p.target.GetAppendedUnixNano()
}

// hasDifferentAppendTime reports whether the two clusters have different records at the copy's last offset. It compares
// their append times, since a copied record keeps the time of its original. It cannot detect a difference if the source
// has later records and has dropped the one at that offset.
func (p *pair) hasDifferentAppendTime() bool {
	src := p.source.GetAppendedUnixNano()
	dst := p.target.GetAppendedUnixNano()
	return src != 0 && dst != 0 && src != dst
}

// isUnchecked reports whether a copy may differ from its origin unnoticed, since a cluster lacks the time of the last
// copied record.
func (p *pair) isUnchecked() bool {
	isCopy := (p.state == Copying || p.state == Promoted) && p.problem == ""
	hasRecordToCompare := p.source != nil && p.next > 0 && p.target.GetWritten()
	return isCopy && hasRecordToCompare && !p.hasSameAppendTime()
}

// stopLost stops a copy whose record at offset came from the source, which has lost it since.
func (p *pair) stopLost(offset uint64) {
	p.isLost = true
	p.stopForeign(offset)
	p.problem += " (the source had it once, so its disks may have been restored from older copies; earlier records may differ too)"
}

func (p *pair) checkGap() {
	switch lowest := p.source.GetLowest(); {
	case p.passGap(p.next) >= lowest, p.target.GetFilling():
		p.checkHorizon()
	case p.isFirstCopy():
		p.mustSkip = true
	default:
		// Skipping deletes the copy's records, which may exist nowhere else. Only an operator may decide that.
		p.stop(Gap, "the source has dropped the offsets %d to %d before they were copied, or never had them: back up the copy, which may be the last; "+
			"logd mirror skip resumes without them, and deletes the copy's records before the gap", p.next, lowest-1)
	}
}

// isFlowing reports whether the mirror reads the topic.
func (p *pair) isFlowing() bool { return p.state == Copying && p.source != nil }

// dropped returns how many of the source's oldest records the copy has dropped or left out.
func (p *pair) dropped() uint64 {
	if !p.hasOrigin() || p.state != Copying && p.state != Promoted {
		return 0
	}
	end := min(p.target.GetLowest(), p.next)
	return record.GapsOf(p.source.GetGaps()).Count(record.Offset(p.source.GetLowest()), record.Offset(end))
}

// isBindingNeeded reports whether the target lacks the copy, or has outdated facts about its origin.
func (c *comparison) isBindingNeeded(p *pair) bool {
	if p.state == New {
		return true
	}
	if !p.isFlowing() && p.state != Gap && p.state != Outdated {
		return false
	}
	o := p.target.GetOrigin()
	hasOutdatedSettings := apiconf.FromNode(p.source) != apiconf.FromNode(o) || p.hasOutdatedAppendOnlyFrom() || c.hasOutdatedKafkaSettings(p)
	hasOutdatedKeys := p.hasOutdatedKeys() || p.hasOutdatedTombstones()
	hasNotes := p.deletedQueues != "" || p.ageRaises != nil
	return p.source.GetNext() > o.GetSeen() || hasOutdatedKeys || hasOutdatedSettings || p.awaitsGrowth() || hasNotes
}

// newAgeRaises returns the raises of the source's age if the target lacks one.
func (p *pair) newAgeRaises() *entry.AgeRaises {
	raises := entry.DecodeAgeRaises(p.source.GetAgeRaises())
	own := entry.DecodeAgeRaises(p.target.GetAgeRaises())
	if own.Following(raises) == own {
		return nil
	}
	return raises
}

// newDeletedQueues returns the source's deleted queues if the target lacks one.
func (p *pair) newDeletedQueues() record.QueueNames {
	names := record.QueueNames(p.source.GetDeletedQueues())
	lacks := func(name string) bool { return !record.QueueNames(p.target.GetDeletedQueues()).Has(name) }
	if !slices.ContainsFunc(names.All(), lacks) {
		return ""
	}
	return names
}

func (p *pair) binding() entry.Binding {
	keys := keysOf(p.source)
	keys.Through = 0 // it concerns the copy only once a stream reaches a compacted range
	return entry.Binding{
		Name: p.name, SourceID: p.source.GetId(), TargetID: p.target.GetId(),
		First: record.Offset(p.next), Seen: record.Offset(p.source.GetNext()), Config: apiconf.FromNode(p.source), Keys: keys,
		AppendOnlyFrom: record.Offset(p.source.GetAppendOnlyFrom()), KafkaSettings: kafkaSettingsOf(p.source),
		Tombstones: tombstonesOf(p.source), Gaps: record.GapsOf(p.source.GetGaps()), DeletedQueues: p.deletedQueues, AgeRaises: p.ageRaises,
	}
}
