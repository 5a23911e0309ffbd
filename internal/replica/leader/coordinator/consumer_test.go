package coordinator

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// setTopic creates or grows a topic, or with 0 deletes it.
func (c *cluster) setTopic(name string, partitions uint32) {
	change := entry.TopicChange{Op: entry.Create, Name: name, Config: record.TopicConfig{Partitions: partitions}, IsKafka: true, Time: time.Now().UnixNano()}
	switch id, _ := c.topics.Assignable(name); {
	case partitions == 0:
		change.Op = entry.Delete
	case id != 0:
		change.Op = entry.Update
		change.Fields = record.SetsPartitions
	}
	assert.Equal(c.t, "accepted", c.apply(entry.ChangeTopic(change)).String())
	c.locked(func() { c.topics.Load(c.m) })
}

// commit returns the state machine's verdict on a commit for a stored name.
func (c *cluster) commit(id string, epoch int32, row string) string {
	commit := entry.GroupCommit{Group: "g", Member: id, Generation: int64(epoch), Offsets: []entry.GroupOffset{{Topic: row}}}
	var res machine.Result
	c.locked(func() {
		_, err := c.m.Apply(c.m.Applied+1, 1, false, entry.AppendGroupCommit(entry.BeginData(nil, 1), &commit), &res)
		assert.NoError(c.t, err)
	})
	return res.Outcomes[0].Marks[0].String()
}

// prefixReader may read the topics with a prefix.
type prefixReader struct {
	principal, prefix string
	isStale           atomic.Bool
}

func (r *prefixReader) Principal() string { return r.principal }
func (r *prefixReader) IsStale() bool     { return r.isStale.Load() }
func (r *prefixReader) Readable() func(string) bool {
	return func(topic string) bool { return strings.HasPrefix(topic, r.prefix) }
}

// consumer acts like Java's: it sends only what has changed, and everything after an error.
type consumer struct {
	c        *cluster
	settings Beat
	got      Assigned
	owned    entry.Partitions

	isSynced, hasNews bool
}

func (c *cluster) consumer(id string, topics ...string) *consumer {
	return &consumer{c: c, settings: Beat{MemberName: MemberName{ID: id}, RebalanceTimeout: new(rebalance), Topics: &topics, Reader: new(prefixReader)}}
}

func (k *consumer) request() Beat {
	b := k.settings
	if k.isSynced {
		b = Beat{MemberName: b.MemberName, Reader: b.Reader}
	}
	b.Epoch = k.got.Epoch
	if k.hasNews || !k.isSynced {
		b.Owned = new(k.owned)
	}
	return b
}

func (k *consumer) call(b Beat) (Assigned, error) { return k.c.Beat(context.Background(), "g", b) }

func (k *consumer) receive(got Assigned, err error) error {
	k.isSynced = err == nil
	k.hasNews = false
	if err == nil {
		k.got = got
	}
	return err
}

// hear sends a heartbeat, but does not yet act on the response.
func (k *consumer) hear() error {
	defer synctest.Wait()
	return k.receive(k.call(k.request()))
}

func (k *consumer) obey() {
	k.hasNews = k.hasNews || slices.CompareFunc(k.owned, k.got.Partitions, entry.Partition.Compare) != 0
	k.owned = k.got.Partitions
}

func (k *consumer) beat() {
	k.c.t.Helper()
	require.NoError(k.c.t, k.hear())
	k.obey()
}

func (k *consumer) leave(epoch int32) error {
	_, err := k.call(Beat{MemberName: k.settings.MemberName, Epoch: epoch})
	return err
}

// reads returns the stored names of the partitions in its last response.
func (k *consumer) reads() string {
	var rows []string
	for _, t := range k.c.topics.NamePartitions(k.got.Partitions) {
		for _, index := range t.Indexes {
			rows = append(rows, record.RowName(t.Topic, int(index)))
		}
	}
	return strings.Join(rows, " ")
}

// converge makes the group stable, and returns what each consumer reads.
func (c *cluster) converge(consumers ...*consumer) (reads []string) {
	c.t.Helper()
	for range 4 {
		for _, k := range consumers {
			k.beat()
		}
	}
	require.Equal(c.t, "Stable", c.row().State.String())
	for _, k := range consumers {
		reads = append(reads, k.reads())
	}
	return reads
}

// pair makes a stable group on the topic t, in which a reads t and t:1, and b reads t:2 and t:3.
func (c *cluster) pair() (a, b *consumer) {
	c.setTopic("t", 4)
	a = c.consumer("a", "t")
	b = c.consumer("b", "t")
	require.Equal(c.t, []string{"t t:1", "t:2 t:3"}, c.converge(a, b))
	return a, b
}

// linger lets time pass, in which the consumers send heartbeats, but give up no partition.
func (c *cluster) linger(d time.Duration, alive ...*consumer) {
	c.t.Helper()
	for ; d > 0; d -= time.Second {
		for _, k := range alive {
			require.NoError(c.t, k.hear())
		}
		time.Sleep(time.Second)
		synctest.Wait()
	}
}
