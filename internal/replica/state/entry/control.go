package entry

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// Control is a decoded control entry. One field is set, or Cluster and Former.
type Control struct {
	Cluster    string
	Former     string // the cluster that Cluster replaces; "" for none
	Lowest     record.Position
	Announced  *Announcement
	Limits     *Limits
	Format     int   // the format that Limits switches to
	SwitchedAt int64 // the time of a switch to format 5 or later; 0 in a new cluster, and if only Limits change
	Topic      *TopicChange
	Floors     []Floor
	Cuts       []Cut
	Checked    []CutCheck // only with Cuts
	Consumer   *ConsumerChange
	Mirror     *MirrorChange
	Tick       *Tick
	Swap       *manifest.Swap
	Erase      *manifest.Erase
	Keep       *Keep
	Bucket     *manifest.Bucket
	KeptNulls  *KeptNulls
	Jump       *Jump

	Group         *GroupChange
	GroupDeletion *GroupDeletion
}

// NeedsTopics reports whether c is of a kind that format 2 has added.
func (c Control) NeedsTopics() bool {
	return c.Topic != nil || c.Floors != nil || c.Consumer != nil || c.Mirror != nil
}

// NeedsTables reports whether only format 3 has c.
func (c Control) NeedsTables() bool {
	switch {
	case c.Tick != nil, c.Cuts != nil, c.Swap != nil, c.Erase != nil, c.Keep != nil, c.Bucket != nil, c.KeptNulls != nil:
		return true
	case c.Topic != nil:
		return c.Topic.NeedsTables()
	case c.Consumer != nil:
		return c.Consumer.NeedsTables()
	}
	return c.Mirror != nil && c.Mirror.NeedsTables()
}

// IsChange reports whether c makes a new restore point worthwhile. It is false for what an idle cluster, or a restore point itself, writes.
func (c Control) IsChange() bool {
	if c.Swap != nil {
		return !c.Swap.IsFlush()
	}
	return c.Announced == nil && c.Tick == nil && c.Bucket == nil
}

func (c Control) String() string {
	switch {
	case c.Former != "":
		return fmt.Sprintf("cluster %s, rebuilt from %s", c.Cluster, c.Former)
	case c.Cluster != "":
		return "cluster " + c.Cluster
	case c.Format >= FormatTables:
		return fmt.Sprintf("format %d, limits %+v", c.Format, *c.Limits)
	case c.Limits != nil:
		return fmt.Sprintf("at most %d topics, %d new ones a minute, created by writing: %t", c.Limits.Max, c.Limits.PerMinute, !c.Limits.NoCreate)
	case c.Topic != nil:
		return c.Topic.String()
	case c.Consumer != nil:
		return c.Consumer.String()
	case c.Mirror != nil:
		return c.Mirror.String()
	case c.Group != nil:
		return c.Group.String()
	case c.GroupDeletion != nil:
		return c.GroupDeletion.String()
	case c.Keep != nil:
		return c.Keep.String()
	case c.KeptNulls != nil:
		return fmt.Sprintf("keep the null values of topic %s below offset %d", c.KeptNulls.Topic, c.KeptNulls.End)
	case c.Jump != nil:
		return c.Jump.String()
	case c.Bucket != nil:
		return c.Bucket.String()
	case c.Swap != nil:
		return c.Swap.String()
	case c.Erase != nil:
		return fmt.Sprintf("erase %d ranges of topic %d, and purge", len(c.Erase.Ranges), c.Erase.Topic)
	case c.Tick != nil:
		return fmt.Sprintf("tick %d, after %v", c.Tick.Number, c.Tick.Elapsed)
	case c.Cuts != nil:
		return fmt.Sprintf("floors, as {topic position settings}: %v", c.Cuts)
	case c.Floors != nil:
		return fmt.Sprintf("floors, as {age position}: %v", c.Floors)
	case c.Announced != nil:
		return fmt.Sprintf("state %016x of %s; before it: entry %d", c.Announced.Digest, c.Announced.By, c.Announced.Index)
	}
	return fmt.Sprintf("lowest offset %d", c.Lowest)
}

// Announcement is a leader's report of its state.
type Announcement struct {
	Index  uint64 // index of the previous announcement's entry, 0 for none
	Digest uint64 // fingerprint of the leader's state just after that entry
	By     string // id of the leader
}

// Announce returns the control entry that carries the announcement.
func Announce(a Announcement) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{kindControl, controlAnnounce}, a.Index)
	return append(binary.LittleEndian.AppendUint64(b, a.Digest), a.By...)
}

// BindCluster returns the control entry that binds the log to the cluster with that uuid.
func BindCluster(uuid string) []byte {
	return append([]byte{kindControl, controlCluster}, uuid...)
}

// ReplaceCluster returns the control entry with which a rebuilt cluster takes over the log. The arguments are the uuids of
// the former cluster and of the new one.
func ReplaceCluster(former, uuid string) []byte {
	return append(append([]byte{kindControl, controlSucceed}, former...), uuid...)
}

// SetLowest returns the control entry that raises the floor of all topics without an age of their own.
func SetLowest(position record.Position) []byte {
	return binary.LittleEndian.AppendUint64([]byte{kindControl, controlLowest}, uint64(position))
}

// DecodeControl reads a control entry.
func DecodeControl(payload []byte) (Control, error) {
	if len(payload) < 2 || payload[0] != kindControl {
		return Control{}, ErrMalformed
	}
	body := payload[2:]
	switch payload[1] {
	case controlCluster:
		if err := identity.CheckCluster(string(body)); err != nil {
			return Control{}, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		return Control{Cluster: string(body)}, nil
	case controlSucceed:
		const n = 36
		if len(body) != 2*n {
			return Control{}, fmt.Errorf("%w: succession of %d bytes", ErrMalformed, len(body))
		}
		former := string(body[:n])
		uuid := string(body[n:])
		if err := errors.Join(identity.CheckCluster(former), identity.CheckCluster(uuid)); err != nil {
			return Control{}, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		return Control{Cluster: uuid, Former: former}, nil
	case controlLowest:
		if len(body) != 8 {
			return Control{}, fmt.Errorf("%w: lowest position of %d bytes", ErrMalformed, len(body))
		}
		return Control{Lowest: record.Position(binary.LittleEndian.Uint64(body))}, nil
	case controlAnnounce:
		if len(body) < 16 || len(body) > 16+identity.MaxNodeID {
			return Control{}, fmt.Errorf("%w: announcement of %d bytes", ErrMalformed, len(body))
		}
		return Control{Announced: &Announcement{
			Index: binary.LittleEndian.Uint64(body), Digest: binary.LittleEndian.Uint64(body[8:]), By: string(body[16:]),
		}}, nil
	case controlLimits, controlTopic, controlFloors, controlTopicRow:
		return decodeTopics(payload[1], body)
	case controlFormat:
		return decodeFormat(body)
	case controlSwap, controlErase, controlBucket:
		return decodePacks(payload[1], body)
	case controlKeep:
		return decodeKeep(body)
	case controlKeptNulls:
		return decodeKeptNulls(body)
	case controlJump:
		return decodeJump(body)
	case controlCuts:
		return decodeCuts(body)
	case controlTick:
		return decodeTick(body)
	case controlConsumer:
		return decodeConsumer(body)
	case controlConsumerRow:
		return decodeConsumerRow(body)
	case controlGroup:
		return decodeGroup(body)
	case controlGroupDeletion:
		return decodeGroupDeletion(body)
	case controlMirror:
		return decodeMirror(body)
	default:
		return Control{}, &unknownKindError{fmt.Sprintf("control entry of type %d", payload[1])}
	}
}
