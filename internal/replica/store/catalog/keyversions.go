package catalog

import (
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// KeyVersion is a key's newest record in one partition.
type KeyVersion struct {
	Topic       string // the partition's name
	Offset      record.Offset
	Position    record.Position
	IsTombstone bool
}

// VersionsOfKey returns a key's newest record in each partition that has one at or after the position since. The topic may be
// named by any of its partitions. It sees pinned records as queues do, and reads only the index. It also returns the position up
// to which it has searched. Its errors are those of ReadKey.
func (ks *Keys) VersionsOfKey(topic string, key []byte, since record.Position) (versions []KeyVersion, end record.Position, _ error) {
	first, err := ks.c.Find(record.BaseTopic(topic))
	if err != nil {
		return nil, 0, err
	}
	hash := record.HashKey(key)
	err = ks.withScope(ks.wholeKeysOf, first.ID, func(k *topicKeys) error {
		versions = nil
		end = k.Position
		homes := machine.HomesOf(key, k.Config.PartitionCount())
		for i, number := range k.whole.numbers {
			p, err := k.partition(i).withIndexedPins()
			if err != nil {
				return err
			}
			if p.PositionAfter <= since || homes.Excludes(&p.Topic.Topic, number) {
				continue
			}
			r, ok, err := p.last(hash, p.runs().Between(since, p.PositionAfter), false)
			if err != nil {
				return err
			}
			if ok && r.Position >= since {
				versions = append(versions, KeyVersion{p.Name, r.Offset, r.Position, r.IsTombstone})
			}
		}
		return nil
	})
	return versions, end, err
}

// withIndexedPins returns a copy of k that also finds pinned records.
func (k *topicKeys) withIndexedPins() (*topicKeys, error) {
	if !k.HasPins() {
		return k, nil
	}
	pinned := *k // withScope compares the floor of the original
	pinned.Topic = k.WithPins()
	return &pinned, k.checkPinsIndexed()
}
