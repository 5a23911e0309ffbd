package forwardtest

import (
	"slices"
	"sort"
	"strconv"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// defaultTopic has the records that belong to no other topic.
const (
	defaultTopic   = "default"
	defaultTopicID = 1
)

// topic says which of a Cluster's records belong to a name. The Cluster's Mu guards it.
type topic struct {
	id        uint64
	created   uint64   // the cluster's position when the topic was created
	lowest    uint64   // the oldest offset that nodes serve
	positions []uint64 // by offset; nil for the default topic
}

// nextAt returns how many records of t lie below position. Mu is held.
func (c *Cluster) nextAt(t *topic, position uint64) uint64 {
	if t.id == defaultTopicID {
		others, _ := slices.BinarySearch(c.namedPositions, position)
		return position - uint64(others)
	}
	n, _ := slices.BinarySearch(t.positions, position)
	return uint64(n)
}

// next returns the offset of the next record of a topic, which need not exist. Mu is held.
func (c *Cluster) next(name string) uint64 {
	if t := c.topics[name]; t != nil {
		return c.nextAt(t, uint64(len(c.Records)))
	}
	return 0
}

// positionOf returns the position of a record of t. Mu is held.
func (c *Cluster) positionOf(t *topic, offset uint64) uint64 {
	if t.id != defaultTopicID {
		return t.positions[offset]
	}
	return offset + uint64(sort.Search(len(c.namedPositions), func(i int) bool { return c.namedPositions[i]-uint64(i) > offset }))
}

// create returns a topic, and creates it if needed. Mu is held.
func (c *Cluster) create(name string) *topic {
	if c.topics[name] == nil {
		c.lastID++
		c.topics[name] = &topic{id: c.lastID, created: uint64(len(c.Records))}
		delete(c.deleted, name)
	}
	return c.topics[name]
}

// add appends an encoded record to a topic. Mu is held.
func (c *Cluster) add(name string, rec []byte) {
	if t := c.create(name); t.id != defaultTopicID {
		t.positions = append(t.positions, uint64(len(c.Records)))
		c.namedPositions = append(c.namedPositions, uint64(len(c.Records)))
	}
	c.Records = append(c.Records, rec)
}

// wake wakes the streams that wait for a change. Mu is held.
func (c *Cluster) wake() {
	close(c.Grew)
	c.Grew = make(chan struct{})
}

// CreateTopic creates a topic unless it exists, and returns its id. A node with a Lag learns of
// the topic with the next record of the log.
func (c *Cluster) CreateTopic(name string) uint64 {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.create(name).id
}

// DeleteTopic deletes a topic on all nodes. Appends to the name are refused until CreateTopic or
// FillTopic brings it back.
func (c *Cluster) DeleteTopic(name string) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	delete(c.topics, name)
	c.deleted[name] = true
	c.wake()
}

// TopicID returns the id of a topic, or 0 if it does not exist.
func (c *Cluster) TopicID(name string) uint64 {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if t := c.topics[name]; t != nil {
		return t.id
	}
	return 0
}

// SetTopicLowest sets the oldest offset of a topic that nodes serve.
func (c *Cluster) SetTopicLowest(name string, offset uint64) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.topics[name].lowest = offset
}

// FillTopic puts n records into a topic, which it creates if needed. The record at offset i has
// the value "v<i>". Except in the default topic, its key is the topic's name.
func (c *Cluster) FillTopic(name string, n int) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.create(name)
	for range n {
		r := &logv1.Record{Value: []byte("v" + strconv.FormatUint(c.next(name), 10))}
		if name != defaultTopic {
			r.Key = []byte(name)
		}
		raw, err := proto.Marshal(r)
		require.NoError(c.t, err)
		c.add(name, raw)
	}
	c.wake()
}

// TopicValues returns the values in a topic, by offset.
func (c *Cluster) TopicValues(name string) []string {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	var vs []string
	for offset := range c.next(name) {
		var r logv1.Record
		require.NoError(c.t, proto.Unmarshal(c.Records[c.positionOf(c.topics[name], offset)], &r))
		vs = append(vs, string(r.Value))
	}
	return vs
}
